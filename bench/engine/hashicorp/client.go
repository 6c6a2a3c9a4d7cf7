// The library has no client, so a follower forwards its calls to the leader over one connection.
// There are no sessions, so a retry could apply twice.

package main

import (
	"bufio"
	"encoding/gob"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
)

type message struct {
	ID      int64
	Command command
	Result  result
}

// Returns the channel for outgoing messages. All that wait share a write.
func link(connection net.Conn, receive func(message, chan<- message)) chan<- message {
	out := make(chan message, 4096)
	go func() {
		encoder := gob.NewEncoder(connection)
		var batch []message
		for first := range out {
			runtime.Gosched()
			for batch = append(batch[:0], first); len(out) > 0; {
				batch = append(batch, <-out)
			}
			must(encoder.Encode(batch))
		}
	}()
	go func() {
		for decoder := gob.NewDecoder(bufio.NewReader(connection)); ; {
			var batch []message
			if decoder.Decode(&batch) != nil {
				return
			}
			for _, one := range batch {
				receive(one, out)
			}
		}
	}()
	return out
}

func forwarding(leader string) func(command) result {
	connection, err := net.Dial("tcp", leader)
	must(err)
	var lock sync.Mutex
	var last int64
	waiting := map[int64]chan result{}
	out := link(connection, func(one message, _ chan<- message) {
		lock.Lock()
		defer lock.Unlock()
		waiting[one.ID] <- one.Result
		delete(waiting, one.ID)
	})
	return func(given command) result {
		id, answer := atomic.AddInt64(&last, 1), make(chan result, 1)
		lock.Lock()
		waiting[id] = answer
		lock.Unlock()
		out <- message{ID: id, Command: given}
		return <-answer
	}
}

// Answers forwarded calls, and returns the address for them.
func listen(local func(command) result) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	go func() {
		for {
			connection, err := listener.Accept()
			must(err)
			link(connection, func(one message, out chan<- message) {
				go func() { out <- message{ID: one.ID, Result: local(one.Command)} }()
			})
		}
	}()
	return listener.Addr().String()
}
