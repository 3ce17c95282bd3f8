"""Tests what the packages ship for clouds: the example FenceProgram, and the units' aliases."""
