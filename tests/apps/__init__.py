"""Runs whole applications through ordinary events, and compares RaftMQ with its references.

`catalog` lists the applications in the terms of `script`. `trial` runs them against one system and
writes a `history`. `figures` sums that up for each application, and `verdict` compares the figures
with the `records` of the references. See docs/testing/applications.md.
"""
