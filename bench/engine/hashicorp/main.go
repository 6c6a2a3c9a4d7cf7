// A server of `npm run bench -- --vs hashicorp`: hashicorp/raft with BoltDB and TCP. It answers
// rounds as ../engineServer.ts does.
//
//	hashicorp [-client] [-one-sync] DIRECTORY ACCOUNTS OWN_ADDRESS ADDRESS…
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"io"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb"
)

var hasClient = flag.Bool("client", false, "answer rounds as ../bankServer.ts does")
var syncsOnce = flag.Bool("one-sync", false, "keep the entries in a plainLog instead of BoltDB")

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

type deposit struct {
	Account int `json:",omitempty"`
	Add     int
}

// A bank with one account is the counter.
type bank struct {
	noSnapshots
	sync.RWMutex
	balances map[int]int
}

func (b *bank) Apply(entry *raft.Log) interface{} {
	var command deposit
	must(json.Unmarshal(entry.Data, &command))
	b.Lock()
	defer b.Unlock()
	b.balances[command.Account] += command.Add
	return b.balances[command.Account]
}

func (b *bank) balance(account int) int {
	b.RLock()
	defer b.RUnlock()
	return b.balances[account]
}

// The library looks for a due snapshot only every two to four minutes, which would hit a random
// round of any cluster. So this server takes none.
var errNoSnapshots = errors.New("this benchmark takes no snapshots")

type noSnapshots struct{}

func (noSnapshots) Snapshot() (raft.FSMSnapshot, error) { return nil, errNoSnapshots }

func (noSnapshots) Restore(io.ReadCloser) error { return errNoSnapshots }

func start(directory string, machine raft.FSM, own string, addresses []string) *raft.Raft {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(own)
	config.LogOutput = io.Discard
	config.SnapshotInterval = 24 * time.Hour
	// 1024 is the library's maximum and Titan's default. The library's default is 64.
	config.MaxAppendEntries = 1024
	must(os.MkdirAll(directory, 0o700))
	store, err := boltdb.NewBoltStore(filepath.Join(directory, "log"))
	must(err)
	var entries raft.LogStore
	if *syncsOnce {
		entries = openLog(filepath.Join(directory, "plain"))
	} else {
		entries, err = raft.NewLogCache(8192, store)
		must(err)
	}
	snapshots := raft.NewDiscardSnapshotStore()
	transport, err := raft.NewTCPTransport(own, nil, 3, 10*time.Second, io.Discard)
	must(err)
	var servers []raft.Server
	for _, address := range addresses {
		servers = append(servers, raft.Server{ID: raft.ServerID(address), Address: raft.ServerAddress(address)})
	}
	must(raft.BootstrapCluster(config, entries, store, snapshots, transport, raft.Configuration{Servers: servers}))
	node, err := raft.NewRaft(config, machine, entries, store, snapshots, transport)
	must(err)
	return node
}

type round struct {
	Operation string
	Callers   int
	Seconds   float64
	TimesMin  int64
}

// Returns the calls per second. The argument of `call` counts up from 0.
func measure(r round, call func(n int64) error) float64 {
	var begun int64
	var callers sync.WaitGroup
	began := time.Now()
	for i := 0; i < r.Callers; i++ {
		callers.Add(1)
		go func() {
			defer callers.Done()
			for time.Since(began).Seconds() < r.Seconds || atomic.LoadInt64(&begun) < r.TimesMin {
				must(call(atomic.AddInt64(&begun, 1) - 1))
			}
		}()
	}
	callers.Wait()
	return float64(begun) / time.Since(began).Seconds()
}

func main() {
	flag.Parse()
	accounts, err := strconv.ParseInt(flag.Arg(1), 10, 64)
	must(err)
	if *hasClient {
		serveLedger(flag.Arg(0), accounts, flag.Arg(2), flag.Args()[3:])
		return
	}
	accountOf := func(n int64) int { return int(n * 7919 % accounts) }
	machine := &bank{balances: map[int]int{}}
	node := start(flag.Arg(0), machine, flag.Arg(2), flag.Args()[3:])
	operations := map[string]func(n int64) error{
		"write": func(n int64) error {
			bytes, err := json.Marshal(deposit{accountOf(n), 1})
			must(err)
			return node.Apply(bytes, 0).Error()
		},
		"read": func(n int64) error {
			err := node.VerifyLeader().Error()
			machine.balance(accountOf(n))
			return err
		},
	}
	input := json.NewDecoder(os.Stdin)
	for {
		var r round
		if input.Decode(&r) != nil {
			return
		}
		var perSecond *float64
		if node.State() == raft.Leader {
			measured := measure(r, operations[r.Operation])
			perSecond = &measured
		}
		must(json.NewEncoder(os.Stdout).Encode(perSecond))
	}
}
