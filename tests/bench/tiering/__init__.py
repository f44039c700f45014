"""The scenarios of tier.py, a module each, and the servers that they run on."""
