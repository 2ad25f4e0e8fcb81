#!/usr/bin/env bash
# Installs the Patroni of tests/released/recipes/postgres into a directory for PYTHONPATH: tests/patroni.sh DIRECTORY
#
# Tests run the recipe with this machine's programs, but Debian 12's Patroni is too old for it. The distribution's package
# still provides the command and the dependencies.
set -euo pipefail
umask 022
exec /usr/bin/python3 -m pip install --quiet --no-deps --no-cache-dir --target "$1" patroni==4.0.7
