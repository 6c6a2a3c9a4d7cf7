// A server of dqlite, or the load of `npm run bench -- --vs dqlite`.
//
//	dqlite-load serve DIRECTORY ADDRESS [FIRST_ADDRESS]
//	dqlite-load OPERATION CALLERS SECONDS ADDRESS…
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/canonical/go-dqlite/app"
	"github.com/canonical/go-dqlite/client"
	"github.com/canonical/go-dqlite/driver"
)

const accounts = 10000

var note = strings.Repeat("x", 100)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func serve(directory, address string, cluster []string) {
	server, err := app.New(directory, app.WithAddress(address), app.WithCluster(cluster))
	must(err)
	must(server.Ready(context.Background()))
	fmt.Println("ready")
	select {}
}

func run(db *sql.DB, operation string) error {
	id := 1 + rand.Intn(accounts)
	var balance int
	var text string
	switch operation {
	case "insert":
		_, err := db.Exec("insert into orders (account, note) values (?, ?)", id, note)
		return err
	case "update":
		_, err := db.Exec("update accounts set balance = balance + 1 where id = ?", id)
		return err
	case "transaction", "hot":
		if operation == "hot" {
			id = 1
		}
		tx, err := db.Begin()
		must(err)
		must(tx.QueryRow("select balance from accounts where id = ?", id).Scan(&balance))
		_, err = tx.Exec("update accounts set balance = ? where id = ?", balance+1, id)
		must(err)
		return tx.Commit()
	case "range":
		rows, err := db.Query("select id, balance, note from accounts where id >= ? order by id limit 10", id)
		must(err)
		for rows.Next() {
			must(rows.Scan(&id, &balance, &text))
		}
		return rows.Close()
	default:
		return db.QueryRow("select id, balance, note from accounts where id = ?", id).Scan(&id, &balance, &text)
	}
}

func main() {
	if os.Args[1] == "serve" {
		serve(os.Args[2], os.Args[3], os.Args[4:])
	}
	operation := os.Args[1]
	callers, _ := strconv.Atoi(os.Args[2])
	seconds, _ := strconv.ParseFloat(os.Args[3], 64)
	store := client.NewInmemNodeStore()
	var nodes []client.NodeInfo
	for _, address := range os.Args[4:] {
		nodes = append(nodes, client.NodeInfo{Address: address})
	}
	must(store.Set(context.Background(), nodes))
	connector, err := driver.New(store)
	must(err)
	sql.Register("dqlite", connector)
	db, err := sql.Open("dqlite", "bench")
	must(err)
	if operation == "prepare" {
		_, err := db.Exec(os.Getenv("SCHEMA"))
		must(err)
		return
	}
	// dqlite has one writer at a time, and refuses the others. One connection is its fastest way.
	connections := 1
	if operation == "select" || operation == "range" {
		connections = 16
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	var lock sync.Mutex
	var group sync.WaitGroup
	count := 0
	from := time.Now().Add(time.Second)
	until := from.Add(time.Duration(seconds * float64(time.Second)))
	for i := 0; i < callers; i++ {
		group.Add(1)
		go func() {
			defer group.Done()
			for time.Now().Before(until) {
				must(run(db, operation))
				if now := time.Now(); now.After(from) && now.Before(until) {
					lock.Lock()
					count++
					lock.Unlock()
				}
			}
		}()
	}
	group.Wait()
	fmt.Println(float64(count) / seconds)
}
