# changes the members
etcdctl member remove 1234
etcdctl member update 1234 --peer-urls=http://127.0.0.1:1
etcdctl member promote $(etcdctl member list | sed -n 's/, started, n1.*//p')
# A member of etcd accepts changes 5 seconds after it has connected to all others.
until_output 'added\|Titan' 'etcdctl member add n4 --peer-urls=http://127.0.0.1:1'
etcdctl member remove $(etcdctl member list | sed -n 's/, unstarted.*//p') >removed 2>&1; true
etcdctl member add n4 --peer-urls=http://127.0.0.1:1 --learner
etcdctl member remove $(etcdctl member list | sed -n 's/, unstarted.*//p') >removed 2>&1; true
# A member of etcd may stop before it has answered the request for its own removal.
export ETCDCTL_ENDPOINTS=${ETCDCTL_ENDPOINTS%,*}
etcdctl member remove $(etcdctl member list | sed -n 's/, started, n3.*//p')
etcdctl member list | sort -t, -k3
etcdctl put after removal
