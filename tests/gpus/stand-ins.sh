# Functions that give a private mount namespace GPUs. They need root, and work in the current directory.
# shellcheck shell=bash

# Replaces /dev, /proc/driver and the description of the CPUs: two sockets of one core.
private_hardware() {
    mkdir dev && mount -t tmpfs -o mode=755 none dev
    cp -a /dev/{null,zero,full,random,urandom,tty,fd,stdin,stdout,stderr} dev
    mkdir -m 1777 dev/shm
    mount --rbind dev /dev
    mount -t tmpfs none /proc/driver
    printf 'processor: %d\nphysical id: %d\ncore id: 0\n' 0 0 1 1 > cpuinfo
    mount --bind cpuinfo /proc/cpuinfo
}

# The major number is one for local use, without a driver.
device_file() { # path, minor number
    mkdir -p "$(dirname "$1")" && mknod -m 666 "$1" c 241 "$2"
}

# Installs the stand-in for NVML with a model of nvml.c. Its state is in ./nvml, which all may write.
nvml_library() { # model
    local index
    mkdir -m 777 nvml && echo "$1" > nvml/model
    cc -shared -fPIC -Wall -Werror -DSTATE="\"$PWD/nvml\"" -o nvml/libnvidia-ml.so.1 \
        "$(dirname "${BASH_SOURCE[0]}")/nvml.c"
    for index in 0 1 2 3 4 5 6 7; do device_file "/dev/nvidia$index" "$index"; done
}

# Adds the driver's other files.
nvidia_gpus() { # model
    local id
    private_hardware
    nvml_library "$1"
    mkdir /proc/driver/nvidia-caps
    for id in 2 3 9 10; do
        printf 'gpu0/gi%d/access %d\ngpu0/gi%d/ci0/access %d\n' \
            "$id" $((3 + 9 * id)) "$id" $((4 + 9 * id)) >> /proc/driver/nvidia-caps/mig-minors
        mknod -m 666 "/dev/nvidia-cap$((3 + 9 * id))" c 240 $((3 + 9 * id))
        mknod -m 666 "/dev/nvidia-cap$((4 + 9 * id))" c 240 $((4 + 9 * id))
    done
    mkdir /dev/nvidia-caps && mv /dev/nvidia-cap[0-9]* /dev/nvidia-caps
}

# Installs the sysfs tree of two Instinct MI210, one on each socket. Its files are in ./class.
amd_gpus() {
    local index card
    private_hardware
    for index in 0 1; do
        card="class/drm/renderD$((128 + index))/device"
        mkdir -p "$card/hwmon/hwmon$index" "class/kfd/kfd/topology/nodes/$index"
        echo 0x1002 > "$card/vendor"
        echo 0x740f > "$card/device"
        echo "AMD Instinct MI210" > "$card/product_name"
        echo "$index" > "$card/local_cpulist"
        echo "5ca1ab1e0000000$index" > "$card/unique_id"
        echo 100000000 > "$card/hwmon/hwmon$index/power1_average"
        echo "100$index" > "class/kfd/kfd/topology/nodes/$index/gpu_id"
        printf 'simd_count 416\nsimd_per_cu 4\n' > "class/kfd/kfd/topology/nodes/$index/properties"
        device_file "/dev/dri/renderD$((128 + index))" "$index"
    done
    mkdir -m 777 class/kfd/kfd/proc
    mount --bind class /sys/class
}
