package integration

import (
	"context"
	"fmt"
	"io/ioutil"
	"net/http"
	"os"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// control asks the program that started the servers to start or stop one of them.
func control(action string, index int) error {
	url := os.Getenv("TEST_CONTROL")
	if url == "" {
		return nil
	}
	response, err := http.Post(fmt.Sprintf("%s/%s/%d", url, action, index), "", nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		body, _ := ioutil.ReadAll(response.Body)
		return fmt.Errorf("%s member %d: %s", action, index, body)
	}
	return nil
}

// passwords are those that etcd's tests give to the user root.
var passwords = []string{"123", "root", ""}

// empty waits until all servers answer, and removes everything that earlier tests have left. It
// returns the revision of the empty store.
func empty(servers []string) (revision int64, err error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: servers, DialTimeout: 5 * time.Second})
	if err != nil {
		return 0, err
	}
	defer client.Close()
	for _, server := range servers {
		if err := answers(server); err != nil {
			return 0, fmt.Errorf("%s: %v", server, err)
		}
	}
	err = untilNil(func(ctx context.Context) error {
		for _, remove := range []func(context.Context, *clientv3.Client) error{
			removeKeys, removeLeases, removeUsers, removeAlarms,
		} {
			if err := remove(ctx, client); err != nil && status.Code(err) != codes.Unimplemented {
				return err
			}
		}
		// A watch that connects again repeats the revision of its start, so no test may see that one.
		if _, err := client.Put(ctx, unwatched, ""); err != nil {
			return err
		}
		response, err := client.Delete(ctx, unwatched)
		if err == nil {
			revision = response.Header.Revision
		}
		return err
	})
	for i := 0; i < len(servers) && err == nil; i++ {
		err = hasApplied(servers[i], revision)
	}
	return revision, err
}

// unwatched is a key that no test uses.
const unwatched = "\x01"

// hasApplied waits until a server's own store has reached a revision. Otherwise its watches could
// deliver the changes of earlier tests.
func hasApplied(server string, revision int64) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{server}})
	if err != nil {
		return err
	}
	defer client.Close()
	return untilNil(func(ctx context.Context) error {
		response, err := client.Get(ctx, unwatched, clientv3.WithSerializable())
		if err == nil && response.Header.Revision < revision {
			return fmt.Errorf("%s has not reached revision %d", server, revision)
		}
		return err
	})
}

func answers(server string) error {
	return untilNil(func(ctx context.Context) error {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{server}})
		if err != nil {
			return err
		}
		defer client.Close()
		_, err = client.Get(ctx, "/")
		if err == rpctypes.ErrUserEmpty {
			return disableAuth(ctx, server)
		}
		return err
	})
}

func disableAuth(ctx context.Context, server string) error {
	var last error
	for _, password := range passwords {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{server}, Username: "root", Password: password})
		if err == nil {
			_, err = client.AuthDisable(ctx)
			client.Close()
		}
		if err == nil {
			return nil
		}
		last = err
	}
	return last
}

func removeKeys(ctx context.Context, client *clientv3.Client) error {
	_, err := client.Delete(ctx, "\x00", clientv3.WithFromKey())
	return err
}

// removeLeases revokes several leases at once, because stress tests leave thousands.
func removeLeases(ctx context.Context, client *clientv3.Client) error {
	list, err := client.Leases(ctx)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	errs := make(chan error, len(list.Leases))
	inFlight := make(chan struct{}, 64)
	for _, lease := range list.Leases {
		wg.Add(1)
		inFlight <- struct{}{}
		go func(id clientv3.LeaseID) {
			defer wg.Done()
			if _, err := client.Revoke(ctx, id); err != nil && err != rpctypes.ErrLeaseNotFound {
				errs <- err
			}
			<-inFlight
		}(lease.ID)
	}
	wg.Wait()
	close(errs)
	return <-errs
}

func removeUsers(ctx context.Context, client *clientv3.Client) error {
	users, err := client.UserList(ctx)
	if err != nil {
		return err
	}
	for _, user := range users.Users {
		if _, err := client.UserDelete(ctx, user); err != nil {
			return err
		}
	}
	roles, err := client.RoleList(ctx)
	if err != nil {
		return err
	}
	for _, role := range roles.Roles {
		if _, err := client.RoleDelete(ctx, role); err != nil {
			return err
		}
	}
	return nil
}

func removeAlarms(ctx context.Context, client *clientv3.Client) error {
	_, err := client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	return err
}

// moveLeader makes another member lead. WaitLeader repeats it if it fails.
func moveLeader(from, to uint64) {
	for _, server := range listIn("TEST_MEMBERS") {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{server}})
		if err != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		if status, err := client.Status(ctx, server); err == nil && status.Header.MemberId == from {
			client.MoveLeader(ctx, to)
		}
		cancel()
		client.Close()
	}
}
