# Makes the guest a machine of the cluster, until the task connects to its port 1.
modprobe -a virtio_net overlay veth loop
ip address add 10.88.0.2/16 dev eth0
ip link set eth0 up
ip route add default via 10.88.0.1
mount --make-rshared /
mkdir -p /etc/cni/net.d /etc/containerd /var/lib/containerd /var/lib/kubelet/seccomp
mount -o loop store.ext4 /var/lib/containerd
cp seccomp.json /var/lib/kubelet/seccomp/
for index in 0 1 2 3 4 5 6 7; do mkdir -p "/volumes/volume-$index"; done

cat >/etc/cni/net.d/pods.conflist <<EOF
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.89.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
EOF
cat >/etc/containerd/config.toml <<EOF
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:latest"
cni.bin_dir = "/usr/lib/cni"
EOF
cat >kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
clusterDNS: [10.88.0.1]
clusterDomain: cluster.local
resolvConf: ""
makeIPTablesUtilChains: false
podPidsLimit: 128
runtimeRequestTimeout: 10m
EOF

uname -srm
containerd --version
containerd >containerd.log 2>&1 &
timeout 300 sh -c 'until ctr version >/dev/null 2>&1; do sleep 1; done'
kubelet --config kubelet.yaml --kubeconfig kubeconfig --node-ip 10.88.0.2 --node-labels topology.kubernetes.io/zone=a >kubelet.log 2>&1 &
busybox nc -l -p 1
grep ^E kubelet.log | tail -n 20 | cut -c -300
