"""Tests of the read replica: `needletail --replica-of`."""
