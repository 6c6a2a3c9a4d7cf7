# has no users and roles
etcdctl role list
etcdctl role get reader
etcdctl role grant-permission reader read config/ --prefix
etcdctl role revoke-permission reader config/ --prefix
etcdctl role delete reader
etcdctl user list
etcdctl user get ada
etcdctl user grant-role ada reader
etcdctl user revoke-role ada reader
echo changed | etcdctl user passwd ada --interactive=false
etcdctl user delete ada
etcdctl auth enable
etcdctl auth disable
etcdctl put key value --user=ada:secret
etcdctl role add reader
etcdctl user add ada:secret
