// Package coordination tests locks, elections, transactions and sessions of etcd's Go client.
package coordination

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/integration"
)

const limit = 30 * time.Second

func start(t *testing.T) (*integration.ClusterV3, context.Context) {
	clus := integration.NewClusterV3(t, &integration.ClusterConfig{Size: 3})
	t.Cleanup(func() { clus.Terminate(t) })
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	return clus, ctx
}

func session(t *testing.T, client *clientv3.Client, options ...concurrency.SessionOption) *concurrency.Session {
	t.Helper()
	s, err := concurrency.NewSession(client, options...)
	check(t, err)
	return s
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestMutexAdmitsOneHolder(t *testing.T) {
	clus, ctx := start(t)
	const holders, rounds = 6, 5
	held, count := 0, 0
	var wg sync.WaitGroup
	for i := 0; i < holders; i++ {
		s := session(t, clus.Client(i%3))
		wg.Add(1)
		go func() {
			defer wg.Done()
			defer s.Close()
			mutex := concurrency.NewMutex(s, "lock")
			for r := 0; r < rounds; r++ {
				if err := mutex.Lock(ctx); err != nil {
					t.Error(err)
					return
				}
				// The race detector is off. The mutex alone protects these variables.
				if held++; held != 1 {
					t.Errorf("%d holders", held)
				}
				count++
				held--
				if err := mutex.Unlock(ctx); err != nil {
					t.Error(err)
					return
				}
			}
		}()
	}
	wg.Wait()
	if count != holders*rounds {
		t.Errorf("the lock was held %d times, want %d", count, holders*rounds)
	}
}

func TestTheEndOfASessionReleasesItsLock(t *testing.T) {
	clus, ctx := start(t)
	first, second := session(t, clus.Client(0)), session(t, clus.Client(1))
	defer second.Close()
	holder, waiter := concurrency.NewMutex(first, "lock"), concurrency.NewMutex(second, "lock")
	check(t, holder.Lock(ctx))
	held, err := clus.Client(2).Txn(ctx).If(holder.IsOwner()).Commit()
	check(t, err)
	if !held.Succeeded {
		t.Error("the holder is not the owner")
	}
	locked := make(chan error, 1)
	go func() { locked <- waiter.Lock(ctx) }()
	check(t, first.Close())
	check(t, <-locked)
}

func TestElectionProclaimsResignsAndIsObserved(t *testing.T) {
	clus, ctx := start(t)
	first, second := session(t, clus.Client(0)), session(t, clus.Client(1))
	defer first.Close()
	defer second.Close()
	one, two := concurrency.NewElection(first, "election"), concurrency.NewElection(second, "election")
	if _, err := one.Leader(ctx); err != concurrency.ErrElectionNoLeader {
		t.Fatalf("got %v, want %v", err, concurrency.ErrElectionNoLeader)
	}
	observed := concurrency.NewElection(session(t, clus.Client(2)), "election").Observe(ctx)
	expect := func(value string) {
		t.Helper()
		select {
		case leader := <-observed:
			if got := string(leader.Kvs[0].Value); got != value {
				t.Fatalf("observed %q, want %q", got, value)
			}
		case <-ctx.Done():
			t.Fatalf("%q was not observed", value)
		}
	}
	check(t, one.Campaign(ctx, "one"))
	expect("one")
	won := make(chan error, 1)
	go func() { won <- two.Campaign(ctx, "two") }()
	check(t, one.Proclaim(ctx, "one again"))
	expect("one again")
	select {
	case err := <-won:
		t.Fatalf("the second campaign ended before the first leader resigned: %v", err)
	default:
	}
	check(t, one.Resign(ctx))
	check(t, <-won)
	expect("two")
	if err := one.Proclaim(ctx, "late"); err != concurrency.ErrElectionNotLeader {
		t.Errorf("got %v, want %v", err, concurrency.ErrElectionNotLeader)
	}
}

func TestTransactionsOfConcurrentClientsKeepTheSum(t *testing.T) {
	for name, isolation := range map[string]concurrency.Isolation{
		"serializable snapshot": concurrency.SerializableSnapshot,
		"serializable":          concurrency.Serializable,
		"repeatable reads":      concurrency.RepeatableReads,
	} {
		t.Run(name, func(t *testing.T) { transfer(t, isolation) })
	}
}

// transfer moves money between accounts from several clients at once.
func transfer(t *testing.T, isolation concurrency.Isolation) {
	clus, ctx := start(t)
	const accounts, balance = 5, 100
	key := func(i int) string { return "account/" + strconv.Itoa(i%accounts) }
	for i := 0; i < accounts; i++ {
		_, err := clus.Client(0).Put(ctx, key(i), strconv.Itoa(balance))
		check(t, err)
	}
	var wg sync.WaitGroup
	for w := 0; w < 6; w++ {
		wg.Add(1)
		go func(w int) {
			defer wg.Done()
			for i := 0; i < 10; i++ {
				apply := func(stm concurrency.STM) error {
					from, _ := strconv.Atoi(stm.Get(key(w + i)))
					to, _ := strconv.Atoi(stm.Get(key(w + i + 1)))
					stm.Put(key(w+i), strconv.Itoa(from-1))
					stm.Put(key(w+i+1), strconv.Itoa(to+1))
					return nil
				}
				if _, err := concurrency.NewSTM(clus.Client(w%3), apply, concurrency.WithIsolation(isolation)); err != nil {
					t.Error(err)
				}
			}
		}(w)
	}
	wg.Wait()
	all, err := clus.Client(1).Get(ctx, "account/", clientv3.WithPrefix())
	check(t, err)
	sum := 0
	for _, kv := range all.Kvs {
		value, err := strconv.Atoi(string(kv.Value))
		check(t, err)
		sum += value
	}
	if sum != accounts*balance {
		t.Errorf("the sum is %d, want %d", sum, accounts*balance)
	}
}

// TestSessionSurvivesTheEndOfItsServer waits until a lease of the same TTL has expired that was
// granted after the end of the server. By then the session must have renewed its own through another
// server.
func TestSessionSurvivesTheEndOfItsServer(t *testing.T) {
	clus, ctx := start(t)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{clus.Members[0].GRPCAddr()}})
	check(t, err)
	defer client.Close()
	const ttl = 6
	s := session(t, client, concurrency.WithTTL(ttl))
	mutex := concurrency.NewMutex(s, "lock")
	check(t, mutex.Lock(ctx))
	client.SetEndpoints(clus.Members[0].GRPCAddr(), clus.Members[1].GRPCAddr(), clus.Members[2].GRPCAddr())
	clus.Members[0].Stop(t)

	unused, err := clus.Client(1).Grant(ctx, ttl)
	check(t, err)
	for {
		left, err := clus.Client(1).TimeToLive(ctx, unused.ID)
		check(t, err)
		if left.TTL < 0 {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	select {
	case <-s.Done():
		t.Fatal("the session has ended")
	default:
	}
	held, err := clus.Client(2).Txn(ctx).If(mutex.IsOwner()).Commit()
	check(t, err)
	if !held.Succeeded {
		t.Error("the lock was lost")
	}
	check(t, mutex.Unlock(ctx))
	check(t, s.Close())
}
