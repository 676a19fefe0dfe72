"""Situations that are drawn from a seed, and played with a real client and with its profile. ../README.md says how."""
