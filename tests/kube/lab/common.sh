# What the scripts of the lab share. They run in tests/kube, and LAB names the directory of the run.

# A change of the packages gets a new directory.
programs=/var/cache/distlock-servers/kube-$(cksum <lab/install | cut -d ' ' -f 1)
PATH=$programs/conda/bin:$programs/debian/usr/bin:$programs/debian/usr/sbin:$PATH:/usr/sbin

nodes=(1 2 3)
controllers=(cpu cpuacct cpuset memory devices freezer blkio pids systemd)

# isolated runs a command as the first process of new namespaces. When that process or its caller
# ends, the kernel kills all others in them.
isolated=(setpriv --pdeathsig KILL unshare --net --mount --pid --uts --ipc --cgroup --kill-child --mount-proc)

# require_isolation keeps a script that is started by hand from changing the machine's mounts.
require_isolation() {
	if (($$ != 1)); then
		echo "$0 must be the first process of new namespaces; use tests/kube/run" >&2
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
