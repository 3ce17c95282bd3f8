"""Runs one cluster and its jobs in private namespaces."""
