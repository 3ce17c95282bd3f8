"""Checks that this tree keeps the interfaces of the releases (docs/development/interfaces.md)."""
