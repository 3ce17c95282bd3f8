"""Draws clusters, jobs and steps from a seed."""
