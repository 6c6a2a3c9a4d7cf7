package integration

import (
	"context"
	"fmt"
	"io/ioutil"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver"
	"go.etcd.io/etcd/pkg/transport"
	"go.etcd.io/etcd/pkg/types"

	"google.golang.org/grpc"
)

// member is one running server. Clients reach it through a bridge, so that a test can break their
// connections.
type member struct {
	// ServerConfig has the defaults of etcd's server. Changes have no effect.
	etcdserver.ServerConfig
	ClientTLSInfo *transport.TLSInfo
	DialOptions   []grpc.DialOption

	index  int
	server string
	cfg    *ClusterConfig
	bridge *bridge
	// forwarder is nil if the test gets the revisions of the server.
	forwarder *forwarder
	id        types.ID
	s         serverAPI
	stopped   chan struct{}
}

// newMember connects a bridge at address to a server. With a numbering, tests get other revisions.
func newMember(index int, server, address string, n *numbering, cfg *ClusterConfig) (*member, error) {
	m := &member{index: index, server: server, cfg: cfg, stopped: make(chan struct{})}
	m.s = serverAPI{m}
	m.ElectionTicks, m.TickMs = 10, 100
	dial := func() (net.Conn, error) { return net.Dial("tcp", server) }
	if n != nil {
		forwarder, err := newForwarder(server, n)
		if err != nil {
			return nil, err
		}
		m.forwarder, dial = forwarder, forwarder.dial
	}
	m.bridge = newBridge(address, dial)
	if err := m.bridge.open(); err != nil {
		return nil, err
	}
	if err := m.identify(); err != nil {
		m.close()
		return nil, err
	}
	return m, nil
}

// identify learns the member's id from the header of a response.
func (m *member) identify() error {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{m.server}})
	if err != nil {
		return err
	}
	defer client.Close()
	return untilNil(func(ctx context.Context) error {
		response, err := client.Get(ctx, "/")
		if err == nil {
			m.id = types.ID(response.Header.MemberId)
		}
		return err
	})
}

// NewClientV3 returns a client that knows one member only.
func NewClientV3(m *member) (*clientv3.Client, error) {
	cfg := clientv3.Config{
		Endpoints:          []string{m.GRPCAddr()},
		DialTimeout:        5 * time.Second,
		DialOptions:        append([]grpc.DialOption{grpc.WithBlock()}, m.DialOptions...),
		MaxCallSendMsgSize: m.cfg.ClientMaxCallSendMsgSize,
		MaxCallRecvMsgSize: m.cfg.ClientMaxCallRecvMsgSize,
	}
	if m.ClientTLSInfo != nil {
		tls, err := m.ClientTLSInfo.ClientConfig()
		if err != nil {
			return nil, err
		}
		cfg.TLS = tls
	}
	return newClientV3(cfg)
}

// WaitClientV3 waits until a client gets answers.
func WaitClientV3(t testing.TB, kv clientv3.KV) {
	if err := untilNil(func(ctx context.Context) error {
		_, err := kv.Get(ctx, "/")
		return err
	}); err != nil {
		fail(t, err)
	}
}

// untilNil repeats an attempt until it succeeds, and returns the last error after requestTimeout.
func untilNil(attempt func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	for {
		one, end := context.WithTimeout(ctx, 2*time.Second)
		err := attempt(one)
		end()
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(pollInterval)
	}
}

// Until waits for a condition. The corrections of etcd's tests call it.
func Until(t testing.TB, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(requestTimeout); !holds(); time.Sleep(pollInterval) {
		if time.Now().After(end) {
			t.Fatalf("the condition was not met within %v", requestTimeout)
		}
	}
}

// GRPCAddr returns the address for clients.
func (m *member) GRPCAddr() string { return m.bridge.address }

// URL returns the address for HTTP.
func (m *member) URL() string { return "http://" + m.server }

// ID returns the id by which other members know this one.
func (m *member) ID() types.ID { return m.id }

func (m *member) status() (*clientv3.StatusResponse, error) { return statusOf(m.server) }

func statusOf(server string) (*clientv3.StatusResponse, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{server}})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return client.Status(ctx, server)
}

func (m *member) isStopped() bool {
	select {
	case <-m.stopped:
		return true
	default:
		return false
	}
}

// StopNotify returns a channel that closes when the member stops.
func (m *member) StopNotify() <-chan struct{} { return m.stopped }

// ReadyNotify returns a closed channel, because the servers are running.
func (m *member) ReadyNotify() <-chan struct{} {
	ready := make(chan struct{})
	close(ready)
	return ready
}

// Stop kills the server and keeps its data.
func (m *member) Stop(t testing.TB) {
	if os.Getenv("TEST_CONTROL") == "" {
		skip(t, "stops a member")
	}
	m.bridge.close()
	if err := control("stop", m.index); err != nil {
		fail(t, err)
	}
	if !m.isStopped() {
		close(m.stopped)
	}
	m.controlThird(t, "stop")
	if err := awaitLostQuorum(); err != nil {
		fail(t, err)
	}
}

// awaitLostQuorum waits until the servers that still run know that they have no leader, unless they
// are a majority. The tests sleep for three election timeouts of etcd, which can be shorter than one
// of Titan.
func awaitLostQuorum() error {
	servers := listIn("TEST_MEMBERS")
	var running []string
	for _, server := range servers {
		if conn, err := net.DialTimeout("tcp", server, time.Second); err == nil {
			conn.Close()
			running = append(running, server)
		}
	}
	if 2*len(running) > len(servers) {
		return nil
	}
	return untilNil(func(context.Context) error {
		for _, server := range running {
			if status, err := statusOf(server); err != nil || status.Leader != 0 {
				return fmt.Errorf("%s still has a leader (%v)", server, err)
			}
		}
		return nil
	})
}

// controlThird stops and starts the third server together with a member of a cluster of two, which
// has no quorum without both.
func (m *member) controlThird(t testing.TB, action string) {
	if m.cfg.Size != 2 {
		return
	}
	if err := control(action, 2); err != nil {
		fail(t, err)
	}
}

// Terminate does the same as Stop: the store is emptied before the next test.
func (m *member) Terminate(t testing.TB) { m.Stop(t) }

// Restart starts the server again, and waits until it accepts connections.
func (m *member) Restart(t testing.TB) error {
	m.controlThird(t, "start")
	if err := control("start", m.index); err != nil {
		return err
	}
	if err := untilNil(func(context.Context) error {
		conn, err := net.DialTimeout("tcp", m.server, time.Second)
		if err == nil {
			conn.Close()
		}
		return err
	}); err != nil {
		return err
	}
	m.stopped = make(chan struct{})
	return m.bridge.open()
}

// WaitStarted waits until the member answers.
func (m *member) WaitStarted(t testing.TB) { m.waitStatus(t, false) }

// WaitOK waits until the member knows a leader.
func (m *member) WaitOK(t testing.TB) { m.waitStatus(t, true) }

func (m *member) waitStatus(t testing.TB, withLeader bool) {
	if err := untilNil(func(context.Context) error {
		status, err := m.status()
		if err == nil && withLeader && status.Leader == 0 {
			return fmt.Errorf("%s has no leader", m.server)
		}
		return err
	}); err != nil {
		fail(t, err)
	}
}

// DropConnections breaks the connections of clients. They can connect again at once.
func (m *member) DropConnections() { m.bridge.drop() }

// PauseConnections lets new connections wait.
func (m *member) PauseConnections() { m.bridge.pause() }

// UnpauseConnections ends PauseConnections.
func (m *member) UnpauseConnections() { m.bridge.resume() }

// Blackhole loses all data of clients and keeps their connections.
func (m *member) Blackhole() { m.bridge.blackhole(true) }

// Unblackhole ends Blackhole.
func (m *member) Unblackhole() { m.bridge.blackhole(false) }

// InjectPartition skips the test.
func (m *member) InjectPartition(t testing.TB, _ ...*member) {
	skip(t, "cuts the connections between members")
}

// RecoverPartition is never reached, because InjectPartition skips the test.
func (m *member) RecoverPartition(testing.TB, ...*member) {}

// Launch is never reached, because MustNewMember skips the test.
func (m *member) Launch() error { return nil }

// Pause skips the test.
func (m *member) Pause() { panic("a running server can't lose the messages of its peers only") }

// Resume is never reached, because Pause ends the test.
func (m *member) Resume() {}

// checkLeaderTransition waits until a member knows another leader, and returns the leader's id.
func checkLeaderTransition(m *member, old uint64) uint64 {
	for {
		if status, err := m.status(); err == nil && status.Leader != 0 && status.Leader != old {
			return status.Leader
		}
		time.Sleep(pollInterval)
	}
}

// Metric returns the number of open watches. The tests that run here read no other metric. The
// variable TEST_WATCHES has its name.
func (m *member) Metric(string) (string, error) {
	name := os.Getenv("TEST_WATCHES") + " "
	response, err := http.Get(m.URL() + "/metrics")
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := ioutil.ReadAll(response.Body)
	if err != nil {
		return "", err
	}
	for _, line := range strings.Split(string(body), "\n") {
		if strings.HasPrefix(line, name) {
			return line[strings.LastIndex(line, " ")+1:], nil
		}
	}
	return "", nil
}

// HasWatches returns true if so many watches are open.
func (m *member) HasWatches(count int) bool {
	open, err := m.Metric("")
	return err == nil && open == fmt.Sprint(count)
}

func (m *member) close() {
	m.bridge.close()
	if m.forwarder != nil {
		m.forwarder.close()
	}
}
