// The machine and the callers of ../bankServer.ts.

package main

import (
	"encoding/json"
	"math"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A command without cents is a read.
type command struct {
	Account string
	Cents   int64
}
type result struct {
	Balance, Moves int64
	Insufficient   bool
}
type ledger struct {
	noSnapshots
	sync.RWMutex
	all map[string]result
}

func (l *ledger) Apply(entry *raft.Log) interface{} {
	var given command
	must(json.Unmarshal(entry.Data, &given))
	l.Lock()
	defer l.Unlock()
	old := l.all[given.Account]
	if old.Balance+given.Cents < 0 {
		return result{Balance: old.Balance, Insufficient: true}
	}
	next := result{Balance: old.Balance + given.Cents, Moves: old.Moves + 1}
	l.all[given.Account] = next
	return next
}

type request struct {
	Work, Leader string
	Load         int
	Seconds      float64
}
type object = map[string]interface{}

// The number of the next call. Each server takes every third one.
var next int64

func tally(r request, accounts int64, send func(command) result) object {
	var calls, cents, moves int64
	call := func() bool {
		n := atomic.AddInt64(&next, 3) - 3
		given := command{Account: "account-" + strconv.FormatInt(n*7919%accounts, 10)}
		switch {
		case r.Work == "read":
		case r.Work == "open" && n >= accounts:
			return false
		case r.Work == "open":
			given.Cents = 1000
		case n%20 == 0:
			given.Cents = -1e9
		case n%2 == 1:
			given.Cents = 3
		default:
			given.Cents = -2
		}
		if !send(given).Insufficient && given.Cents != 0 {
			atomic.AddInt64(&cents, given.Cents)
			atomic.AddInt64(&moves, 1)
		}
		atomic.AddInt64(&calls, 1)
		return true
	}
	var group sync.WaitGroup
	latencies := [][2]float64{}
	began := time.Now()
	if r.Work == "paced" {
		latencies = make([][2]float64, int(float64(r.Load)*r.Seconds))
		group.Add(len(latencies))
		for i := range latencies {
			due := began.Add(time.Duration(i) * time.Second / time.Duration(r.Load))
			time.Sleep(time.Until(due))
			go func(i int) {
				defer group.Done()
				call()
				// A bucket and its count, as in `Latencies` of ../load.ts.
				latencies[i] = [2]float64{math.Round(100 * math.Log(1000*time.Since(due).Seconds())), 1}
			}(i)
		}
	} else {
		group.Add(r.Load)
		for i := 0; i < r.Load; i++ {
			go func() {
				defer group.Done()
				for call() && (r.Work == "open" || time.Since(began).Seconds() < r.Seconds) {
				}
			}()
		}
	}
	group.Wait()
	return object{"calls": calls, "cents": cents, "moves": moves, "latencies": latencies}
}

func serveLedger(directory string, accounts int64, own string, addresses []string) {
	// Lets the heap grow between collections, as Node does.
	debug.SetGCPercent(400)
	for addresses[next] != own {
		next++
	}
	machine := &ledger{all: map[string]result{}}
	node := start(directory, machine, own, addresses)
	local := func(given command) result {
		if given.Cents == 0 {
			must(node.VerifyLeader().Error())
			machine.RLock()
			defer machine.RUnlock()
			return machine.all[given.Account]
		}
		bytes, err := json.Marshal(given)
		must(err)
		future := node.Apply(bytes, 0)
		must(future.Error())
		return future.Response().(result)
	}
	address := listen(local)
	clients := map[string]func(command) result{address: local}
	output := json.NewEncoder(os.Stdout)
	for input := json.NewDecoder(os.Stdin); ; {
		var r request
		switch {
		case input.Decode(&r) != nil:
			return
		case r.Work == "leader" && node.State() == raft.Leader:
			must(output.Encode(address))
		case r.Work == "leader":
			must(output.Encode(nil))
		case r.Work == "total":
			var cents, moves int64
			machine.RLock()
			for _, one := range machine.all {
				cents, moves = cents+one.Balance, moves+one.Moves
			}
			must(output.Encode(object{"accounts": len(machine.all), "cents": cents, "moves": moves}))
			machine.RUnlock()
		default:
			if clients[r.Leader] == nil {
				clients[r.Leader] = forwarding(r.Leader)
			}
			must(output.Encode(tally(r, accounts, clients[r.Leader])))
		}
	}
}
