// Package integration replaces etcd's package of the same name when etcd's own tests run against
// servers that are already running. It has the names that the tests use, and connects them to the
// servers in the environment variable TEST_MEMBERS.
//
// Each cluster begins with an empty store. A test that needs more than running servers is skipped,
// and the message says why.
package integration

import (
	"context"
	"fmt"
	"math/rand"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/clientv3"
	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"go.etcd.io/etcd/pkg/transport"
)

const (
	// RequestWaitTimeout limits how long tests wait for a request that should end soon.
	RequestWaitTimeout = 10 * time.Second
	requestTimeout     = 20 * time.Second
	pollInterval       = 20 * time.Millisecond
	defaultMaxTxnOps   = 128
	// electionTicks and tickDuration tell the tests how long an election takes at most.
	electionTicks = 10
	tickDuration  = 50 * time.Millisecond
)

// ClusterConfig has the fields of etcd's type. Those about the server only decide whether a test is
// skipped.
type ClusterConfig struct {
	Size                     int
	SkipCreatingClient       bool
	ClientMaxCallSendMsgSize int
	ClientMaxCallRecvMsgSize int
	// GRPCKeepAliveMinTime is the shortest interval between pings that the server accepts.
	GRPCKeepAliveMinTime time.Duration
	SnapshotCount        uint64
	UseGRPC              bool
	UseIP                bool

	PeerTLS                     *transport.TLSInfo
	ClientTLS                   *transport.TLSInfo
	AuthToken                   string
	AuthTokenTTL                uint
	QuotaBackendBytes           int64
	MaxTxnOps                   uint
	MaxRequestBytes             uint
	SnapshotCatchUpEntries      uint64
	GRPCKeepAliveInterval       time.Duration
	GRPCKeepAliveTimeout        time.Duration
	EnableLeaseCheckpoint       bool
	LeaseCheckpointInterval     time.Duration
	LeaseCheckpointPersist      bool
	WatchProgressNotifyInterval time.Duration
	CorruptCheckTime            time.Duration
}

// needs returns the setting that the running servers don't have.
func (c *ClusterConfig) needs() string {
	settings := []struct {
		name  string
		isSet bool
	}{
		{"TLS", c.PeerTLS != nil || c.ClientTLS != nil},
		{"a kind of token", c.AuthToken != "" || c.AuthTokenTTL != 0},
		{"a quota", c.QuotaBackendBytes != 0},
		{"a limit of operations in a transaction", c.MaxTxnOps != 0 && c.MaxTxnOps != defaultMaxTxnOps},
		{"a limit of the request size", c.MaxRequestBytes != 0},
		{"an interval between pings", c.GRPCKeepAliveInterval != 0 || c.GRPCKeepAliveTimeout != 0},
		{"checkpoints of leases", c.EnableLeaseCheckpoint},
		{"an interval between progress messages", c.WatchProgressNotifyInterval != 0},
		{"an interval between checks for corruption", c.CorruptCheckTime != 0},
	}
	for _, setting := range settings {
		if setting.isSet {
			return setting.name
		}
	}
	return ""
}

type cluster struct {
	Members []*member
}

// ClusterV3 gives a test its members and a client for each of them.
type ClusterV3 struct {
	*cluster
	mu      sync.Mutex
	clients []*clientv3.Client
}

// skip ends the test. Without a test, as in TestMain, it ends the process.
func skip(t testing.TB, format string, args ...interface{}) {
	reason := fmt.Sprintf(format, args...)
	if t == nil {
		panic(reason)
	}
	t.Skip(reason)
}

func fail(t testing.TB, err error) {
	if t == nil {
		panic(err)
	}
	t.Fatal(err)
}

func listIn(name string) []string {
	value := os.Getenv(name)
	if value == "" {
		panic("set " + name + " to a comma-separated list of HOST:PORT")
	}
	return strings.Split(value, ",")
}

// NewClusterByConfig returns the first members of the running cluster after it has emptied their
// store.
func NewClusterByConfig(t testing.TB, cfg *ClusterConfig) *cluster {
	servers, bridges := listIn("TEST_MEMBERS"), listIn("TEST_BRIDGES")
	if setting := cfg.needs(); setting != "" {
		skip(t, "needs servers with %s", setting)
	}
	if cfg.Size > len(servers) {
		skip(t, "needs %d members", cfg.Size)
	}
	for i := range servers {
		if err := control("start", i); err != nil {
			fail(t, err)
		}
	}
	revision, err := empty(servers)
	if err != nil {
		fail(t, err)
	}
	var n *numbering
	if os.Getenv("TEST_NUMBERING") != "" {
		n = &numbering{empty: revision}
	}
	c := &cluster{}
	for i := 0; i < cfg.Size; i++ {
		m, err := newMember(i, servers[i], bridges[i], n, cfg)
		if err != nil {
			fail(t, err)
		}
		c.Members = append(c.Members, m)
	}
	// The leader must be one of the members, as in a cluster of this size.
	c.WaitLeader(t)
	return c
}

// NewClusterV3 returns a cluster with a client for each member.
func NewClusterV3(t testing.TB, cfg *ClusterConfig) *ClusterV3 {
	c := &ClusterV3{cluster: NewClusterByConfig(t, cfg)}
	if cfg.SkipCreatingClient {
		return c
	}
	for _, m := range c.Members {
		client, err := NewClientV3(m)
		if err != nil {
			fail(t, err)
		}
		c.clients = append(c.clients, client)
	}
	return c
}

// Launch does nothing, because the servers are running.
func (c *cluster) Launch(testing.TB) {}

// Client returns the client of one member.
func (c *ClusterV3) Client(i int) *clientv3.Client { return c.clients[i] }

// RandClient returns the client of any member.
func (c *ClusterV3) RandClient() *clientv3.Client { return c.clients[rand.Intn(len(c.clients))] }

// TakeClient leaves it to the test to close a client.
func (c *ClusterV3) TakeClient(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clients[i] = nil
}

// Terminate closes the clients. The next cluster starts the servers that the test has stopped.
func (c *ClusterV3) Terminate(t testing.TB) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, client := range c.clients {
		if client == nil {
			continue
		}
		if err := client.Close(); err != nil && t != nil {
			t.Error(err)
		}
	}
	for _, m := range c.Members {
		m.close()
	}
}

// WaitLeader waits until all running members agree on a leader, and returns its index.
func (c *cluster) WaitLeader(t testing.TB) int { return c.waitLeader(t, c.Members) }

func (c *cluster) waitLeader(t testing.TB, members []*member) int {
	for end := time.Now().Add(requestTimeout); time.Now().Before(end); time.Sleep(pollInterval) {
		if leader := agreedLeader(members); leader != 0 {
			for i, m := range members {
				if uint64(m.ID()) == leader {
					return i
				}
			}
			moveLeader(leader, uint64(members[0].ID()))
		}
	}
	fail(t, fmt.Errorf("the members have not agreed on a leader within %v", requestTimeout))
	return -1
}

func agreedLeader(members []*member) uint64 {
	var leader uint64
	for _, m := range members {
		if m.isStopped() {
			continue
		}
		status, err := m.status()
		if err != nil || status.Leader == 0 || (leader != 0 && leader != status.Leader) {
			return 0
		}
		// Titan's headers show a new term up to 100 ms late, and tests compare them.
		if status.Header.RaftTerm != status.RaftTerm {
			return 0
		}
		leader = status.Leader
	}
	return leader
}

// GetLearnerMembers returns the members that don't vote.
func (c *ClusterV3) GetLearnerMembers() ([]*pb.Member, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	list, err := c.Client(0).MemberList(ctx)
	if err != nil {
		return nil, err
	}
	var learners []*pb.Member
	for _, m := range list.Members {
		if m.IsLearner {
			learners = append(learners, m)
		}
	}
	return learners, nil
}

// AddAndLaunchLearnerMember skips the test.
func (c *ClusterV3) AddAndLaunchLearnerMember(t testing.TB) { skip(t, "starts another member") }

// AddMember skips the test.
func (c *ClusterV3) AddMember(t testing.TB) { skip(t, "starts another member") }

// RemoveMember skips the test.
func (c *ClusterV3) RemoveMember(t testing.TB, _ uint64) { skip(t, "removes a member") }

// MustNewMember skips the test.
func (c *ClusterV3) MustNewMember(t testing.TB, _ *clientv3.MemberAddResponse) *member {
	skip(t, "starts another member")
	return nil
}
