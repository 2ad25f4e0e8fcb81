"""The third application: Flask, Alembic and a worker with long jobs. Its operator deploys all the time."""
