package integration

import (
	"io"
	"net"
	"sync"
)

// bridge forwards TCP connections to a server, and can break them.
type bridge struct {
	address string
	// dial connects to the server.
	dial func() (net.Conn, error)

	mu       sync.Mutex
	listener net.Listener
	conns    map[net.Conn]struct{}
	// paused is closed while connections are accepted.
	paused chan struct{}
	lost   bool
	wg     sync.WaitGroup
}

func newBridge(address string, dial func() (net.Conn, error)) *bridge {
	b := &bridge{address: address, dial: dial, conns: map[net.Conn]struct{}{}, paused: make(chan struct{})}
	close(b.paused)
	return b
}

func (b *bridge) open() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.listener != nil {
		return nil
	}
	listener, err := net.Listen("tcp", b.address)
	if err != nil {
		return err
	}
	b.listener = listener
	b.wg.Add(1)
	go b.accept(listener)
	return nil
}

func (b *bridge) accept(listener net.Listener) {
	defer b.wg.Done()
	for {
		in, err := listener.Accept()
		if err != nil {
			return
		}
		b.mu.Lock()
		paused := b.paused
		b.mu.Unlock()
		<-paused
		out, err := b.dial()
		if err != nil {
			in.Close()
			continue
		}
		b.mu.Lock()
		b.conns[in], b.conns[out] = struct{}{}, struct{}{}
		// The bridge was closed after it had accepted this connection.
		if b.listener != listener {
			in.Close()
		}
		b.mu.Unlock()
		b.wg.Add(2)
		go b.forward(in, out)
		go b.forward(out, in)
	}
}

// forward copies one direction until either connection ends, and then closes both.
func (b *bridge) forward(to, from net.Conn) {
	defer b.wg.Done()
	buffer := make([]byte, 32*1024)
	for {
		n, err := from.Read(buffer)
		b.mu.Lock()
		lost := b.lost
		b.mu.Unlock()
		if n > 0 && !lost {
			if _, failed := to.Write(buffer[:n]); failed != nil {
				err = io.ErrClosedPipe
			}
		}
		if err != nil {
			break
		}
	}
	to.Close()
	from.Close()
	b.mu.Lock()
	delete(b.conns, to)
	delete(b.conns, from)
	b.mu.Unlock()
}

func (b *bridge) drop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for conn := range b.conns {
		conn.Close()
	}
}

func (b *bridge) pause() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paused = make(chan struct{})
}

func (b *bridge) resume() {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-b.paused:
	default:
		close(b.paused)
	}
}

// blackhole starts or ends the loss of data. The end breaks the connections that have lost some.
func (b *bridge) blackhole(lost bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lost = lost
	if !lost {
		for conn := range b.conns {
			conn.Close()
		}
	}
}

// close refuses new connections, breaks the present ones, and waits until both are done.
func (b *bridge) close() {
	b.resume()
	b.mu.Lock()
	if b.listener != nil {
		b.listener.Close()
		b.listener = nil
	}
	b.mu.Unlock()
	b.drop()
	b.wg.Wait()
}
