#!/usr/bin/env bash
# Runs a command with limits for all its writes to the disk of BENCH_DIR, as a cloud volume has them. Needs root and Linux's control groups.
#
#   bench/slow-disk.sh MB_PER_SECOND WRITES_PER_SECOND COMMAND…
set -euo pipefail

refuse() {
  echo "slow-disk.sh: $1" >&2
  exit 2
}
[[ $# -ge 3 && $1 =~ ^[1-9][0-9]{0,5}$ && $2 =~ ^[1-9][0-9]{0,7}$ ]] ||
  refuse "use: slow-disk.sh MB_PER_SECOND WRITES_PER_SECOND COMMAND…, such as 375 9000 npm run bench"
bytes=$(($1 * 1000000))
writes=$2
shift 2

dir=${BENCH_DIR:-${TMPDIR:-/tmp}}
[ -d "$dir" ] || refuse "$dir is not a directory; set BENCH_DIR to one"
block=/sys/dev/block/$(stat -c '%Hd:%Ld' "$dir")
[ -d "$block" ] || refuse "$dir is not on a block device; set BENCH_DIR to a directory that is"
# Limits apply to whole disks.
[ ! -e "$block/partition" ] || block=$block/..
device=$(<"$block/dev")

# The group is a child of this process's own, so limits from above still apply.
if [ -d /sys/fs/cgroup/blkio ]; then
  group=/sys/fs/cgroup/blkio$(awk -F: '$2 == "blkio" { print $3 }' /proc/self/cgroup)/ledgermq-$$
else
  group=/sys/fs/cgroup$(awk -F: '$1 == 0 { print $3 }' /proc/self/cgroup)/ledgermq-$$
fi
mkdir "$group" 2>/dev/null || refuse "cannot create $group; run this as root"
trap 'rmdir "$group"' EXIT
if [ -e "$group/blkio.throttle.write_bps_device" ]; then
  echo "$device $bytes" >"$group/blkio.throttle.write_bps_device"
  echo "$device $writes" >"$group/blkio.throttle.write_iops_device"
elif [ -e "$group/io.max" ]; then
  echo "$device wbps=$bytes wiops=$writes" >"$group/io.max"
else
  refuse "this control group cannot limit disks; use: systemd-run --scope -p 'IOWriteBandwidthMax=$dir $bytes' -p 'IOWriteIOPSMax=$dir $writes' COMMAND…"
fi

(
  echo "$BASHPID" >"$group/cgroup.procs"
  exec "$@"
)
