//! Server settings, lite topics and message lookups, through Apache's tools.
