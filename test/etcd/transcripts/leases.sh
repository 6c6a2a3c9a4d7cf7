# grants, renews and revokes leases
etcdctl lease grant 300
etcdctl lease grant 300 -w json
lease_of etcdctl lease grant 0 | grep -c .
lease_of etcdctl lease grant -- -1 | grep -c .
etcdctl lease grant 9000000001
lease=$(lease_of etcdctl lease grant 300)
etcdctl put leased/1 a --lease=$lease
etcdctl put leased/2 b --lease=$lease
etcdctl get leased/1 -w json
etcdctl get leased/1 -w fields
etcdctl put leased/1 b --ignore-lease
etcdctl get leased/1 -w json
etcdctl put leased/2 --ignore-value
etcdctl get leased/2 -w json
etcdctl lease timetolive $lease
etcdctl lease timetolive $lease --keys
etcdctl lease timetolive $lease --keys -w json
etcdctl lease timetolive $lease --keys -w fields
etcdctl lease keep-alive --once $lease
etcdctl lease keep-alive --once $lease -w json
until_line keepalived etcdctl lease keep-alive $lease
etcdctl lease list | grep -c $lease
etcdctl lease list -w json | grep -o '"leases":\[{"id":'
etcdctl lease revoke $lease
etcdctl lease revoke $lease
etcdctl lease timetolive $lease
etcdctl lease timetolive $lease -w json
etcdctl lease keep-alive --once $lease
etcdctl lease keep-alive $lease
etcdctl get leased/ --prefix
next=$(($(revision) + 1))
etcdctl put expiring value --lease=$(lease_of etcdctl lease grant 1)
until_line '^$' etcdctl watch expiring --rev=$next
etcdctl get expiring
for id in $(etcdctl lease list | sed 1d); do etcdctl lease revoke $id; done
etcdctl lease list
