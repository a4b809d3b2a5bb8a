# The namespaces, cgroups and network in which tests/kube and tests/containers run their servers.
# Each suite sources this file from its own lab/common.sh. Its scripts run in the suite's directory,
# and LAB names the directory of the run.

suite=${PWD##*/}
nodes=(1 2 3)
controllers=(cpu cpuacct cpuset memory devices freezer blkio pids systemd)

# isolated runs a command as the first process of new namespaces. When that process or its caller
# ends, the kernel kills all others in them.
isolated=(setpriv --pdeathsig KILL unshare --net --mount --pid --uts --ipc --cgroup --kill-child --mount-proc)

# require_isolation keeps a script that is started by hand from changing the machine's mounts.
require_isolation() {
	if (($$ != 1)); then
		echo "$0 must be the first process of new namespaces; use tests/$suite/run" >&2
		exit 1
	fi
}

own_cgroup() { # controller
	sed -nE "s,^[0-9]+:(name=)?$1:,/sys/fs/cgroup/$1,p" /proc/self/cgroup
}

# enter_new_cgroups moves this shell into children of its cgroups, so their limits still apply.
enter_new_cgroups() { # name
	local controller parent
	for controller in "${controllers[@]}"; do
		parent=$(own_cgroup "$controller")
		mkdir -p "$parent/$1"
		case $controller in
			cpuset) cp "$parent"/cpuset.{cpus,mems} "$parent/$1" ;;
			# By default, all its processes together would weigh as much as one thread beside them.
			cpu) echo $((16 * 1024)) >"$parent/$1/cpu.shares" ;;
		esac
		echo "$BASHPID" >"$parent/$1/cgroup.procs"
	done
}

# protect_kernel makes /sys and the machine's tunables read-only, and hides all foreign cgroups.
protect_kernel() {
	local controller
	require_isolation
	umount --lazy /sys
	mount -t sysfs sysfs /sys
	mount -o remount,bind,ro /sys
	mount -t tmpfs tmpfs /sys/fs/cgroup
	for controller in "${controllers[@]}"; do
		mount --mkdir -t cgroup -o "${controller/systemd/none,name=systemd}" cgroup "/sys/fs/cgroup/$controller"
	done
	mount --bind /proc/sys /proc/sys
	mount --bind /proc/sys/net /proc/sys/net # stays writable, because it belongs to the namespace
	mount -o remount,bind,ro /proc/sys
	mount --bind /dev/null /dev/kmsg
	mount -t tmpfs tmpfs /run
	export TMPDIR=/run
}

# protect_files makes the root file system read-only, except for $LAB.
protect_files() { # name server
	echo "nameserver $1" >/run/resolv.conf
	if [[ -e /etc/resolv.conf ]]; then mount --bind /run/resolv.conf /etc/resolv.conf; fi
	mount --bind "$LAB" "$LAB"
	mount -o remount,bind,ro /
}

# make_bridge creates the network that links the lab to its nodes. It has no route out.
make_bridge() {
	hostname lab
	ip link set lo up
	ip link add br0 address 02:00:00:00:00:01 up type bridge
	ip address add 10.200.0.1/24 dev br0
}

join_bridge() { # number of the node
	hostname "node$1"
	ip link set lo up
	retry 30 ip link set eth0 up
	ip address add "10.200.0.1$1/24" dev eth0
}

start() { "$@" >>"$LAB/logs/$1.log" 2>&1 & }

retry() { # seconds, command…
	local end=$((SECONDS + $1)) output
	until output=$("${@:2}" 2>&1); do
		if ((SECONDS > end)); then
			echo "'${*:2}' still fails after $1 s: $output" >&2
			return 1
		fi
		sleep 0.5
	done
}
