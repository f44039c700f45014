//! Server settings and lite topics, as Apache's tools see them.
