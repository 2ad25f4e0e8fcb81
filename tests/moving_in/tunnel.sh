#!/bin/sh
# tunnel COMMAND...: adds the routes of a full-tunnel VPN, and runs the command. Nothing reads from the device, so the
# packets that are routed to it are lost. BusyBox can create the device only in TAP mode, which has the same effect.
set -e
tunctl -t tun0
ip address add 10.8.0.2/24 dev tun0
ip link set tun0 up
ip route add 0.0.0.0/1 dev tun0
ip route add 128.0.0.0/1 dev tun0
exec "$@"
