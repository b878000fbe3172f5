#!/usr/bin/env bash
# Usage, in a box: with-kubernetes.sh COMMAND...
# Starts a Kubernetes cluster of one host, with the images of build.sh, and runs the command.
# The host is 10.77.0.1. Its port 2379 is a second etcd, for releases that need an external one.
set -euo pipefail
host=10.77.0.1
state=/run/kubernetes
export KUBECONFIG=$state/kubeconfig

start() { "${@:2}" >"/cache/logs/$1.log" 2>&1 & }
wait_for() { timeout 300 sh -c "until $1 >/dev/null 2>&1; do sleep 1; done" || { echo "Timed out: $1" >&2; exit 1; }; }

ip link add cni0 type bridge
ip address add $host/24 dev cni0
ip link set cni0 up
ip route add 10.96.0.0/16 dev cni0
sysctl --quiet net.ipv4.ip_forward=1

mkdir -p $state /etc/cni/net.d
cp "$(dirname "$0")"/kubernetes/* $state
cp $state/network.conflist /etc/cni/net.d
# One certificate serves the API and signs the tokens of service accounts. All components share one administrator's token.
openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=kubernetes -keyout $state/key.pem -out $state/cert.pem \
  -addext "subjectAltName=IP:$host,IP:10.96.0.1,DNS:kubernetes.default.svc" 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >$state/tokens.csv
{
  kubectl config set-cluster box --server https://$host:6443 --certificate-authority $state/cert.pem
  kubectl config set-credentials admin --token "$token"
  kubectl config set-context box --cluster box --user admin
  kubectl config use-context box
} >/dev/null

start containerd containerd --config $state/containerd.toml
start kubernetes-etcd etcd --data-dir /var/lib/kubernetes-etcd --unsafe-no-fsync \
  --listen-client-urls http://127.0.0.1:12379 --advertise-client-urls http://127.0.0.1:12379 --listen-peer-urls http://127.0.0.1:12380
start external-etcd etcd --data-dir /var/lib/external-etcd --listen-client-urls http://$host:2379 --advertise-client-urls http://$host:2379
start kube-apiserver kube-apiserver --etcd-servers http://127.0.0.1:12379 --advertise-address $host --service-cluster-ip-range 10.96.0.0/16 \
  --tls-cert-file $state/cert.pem --tls-private-key-file $state/key.pem --token-auth-file $state/tokens.csv --authorization-mode RBAC \
  --service-account-issuer https://kubernetes.default.svc --service-account-key-file $state/cert.pem \
  --service-account-signing-key-file $state/key.pem --kubelet-preferred-address-types InternalIP
wait_for 'ctr version'
ctr --namespace k8s.io images import /cache/images.tar >/dev/null
wait_for 'kubectl get --raw /readyz'

# The kubelet insists on these settings of the whole machine. Plain files with the values that it wants take their place.
for setting in kernel/panic=10 kernel/panic_on_oops=1 vm/overcommit_memory=1; do
  file=$(mktemp)
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done
start kubelet kubelet --kubeconfig $KUBECONFIG --config $state/kubelet.yaml --node-ip $host
start kube-controller-manager kube-controller-manager --kubeconfig $KUBECONFIG --leader-elect=false \
  --root-ca-file $state/cert.pem --service-account-private-key-file $state/key.pem
start kube-scheduler kube-scheduler --kubeconfig $KUBECONFIG --leader-elect=false
start kube-proxy kube-proxy --kubeconfig $KUBECONFIG --proxy-mode iptables --cluster-cidr 10.77.0.0/24 --oom-score-adj 0 \
  --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
start coredns coredns -conf $state/Corefile
echo "nameserver $host" >/etc/resolv.conf

# Local volumes, because a hostPath volume would ignore fsGroup. They are not recycled.
kubectl apply --filename $state/storage-class.yaml >/dev/null
for number in {1..80}; do
  mkdir -p "/var/lib/volumes/$number"
  sed "s/NUMBER/$number/" $state/volume.yaml
done | kubectl create --filename - >/dev/null
wait_for 'kubectl wait --for condition=Ready node/box'
wait_for 'kubectl get serviceaccount default'
"$@"
