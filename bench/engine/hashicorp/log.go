package main

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"sync"
	"syscall"

	"github.com/hashicorp/raft"
)

// A log that stores a batch as Titan's does: one write with a checksum into a prepared file, and one
// sync. It overwrites its file and can't recover, so it is an upper bound for a real store.
type plainLog struct {
	sync.RWMutex
	entries []*raft.Log
	file    *os.File
	at      int
	record  []byte
}

const fileBytes = 16 << 20

func openLog(path string) *plainLog {
	file, err := os.Create(path)
	must(err)
	for page, at := make([]byte, 4096), 0; at < fileBytes; at += len(page) {
		_, err = file.Write(page)
		must(err)
	}
	must(file.Sync())
	return &plainLog{file: file}
}

func (l *plainLog) FirstIndex() (uint64, error) { return 1, nil }
func (l *plainLog) LastIndex() (uint64, error) {
	l.RLock()
	defer l.RUnlock()
	return uint64(len(l.entries)), nil
}
func (l *plainLog) GetLog(index uint64, entry *raft.Log) error {
	l.RLock()
	defer l.RUnlock()
	if index < 1 || index > uint64(len(l.entries)) {
		return raft.ErrLogNotFound
	}
	*entry = *l.entries[index-1]
	return nil
}
func (l *plainLog) DeleteRange(from, to uint64) error { return nil }
func (l *plainLog) StoreLog(entry *raft.Log) error    { return l.StoreLogs([]*raft.Log{entry}) }
func (l *plainLog) StoreLogs(entries []*raft.Log) error {
	copies := make([]raft.Log, len(entries))
	record := binary.BigEndian.AppendUint64(l.record[:0], entries[0].Index)
	for i, entry := range entries {
		copies[i] = *entry
		record = binary.BigEndian.AppendUint64(append(record, byte(entry.Type)), entry.Term)
		record = append(binary.BigEndian.AppendUint32(record, uint32(len(entry.Data))), entry.Data...)
	}
	l.record = binary.BigEndian.AppendUint32(record, crc32.ChecksumIEEE(record))
	if l.at+len(l.record) > fileBytes {
		l.at = 0
	}
	written, err := l.file.WriteAt(l.record, int64(l.at))
	must(err)
	l.at += written
	must(syscall.Fdatasync(int(l.file.Fd())))
	l.Lock()
	defer l.Unlock()
	l.entries = l.entries[:entries[0].Index-1]
	for i := range copies {
		l.entries = append(l.entries, &copies[i])
	}
	return nil
}
