"""The second application: HTTPS on a floating address, a web service, and the PostgreSQL recipe."""
