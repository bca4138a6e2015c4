// Talks to a server as applications in Go do: go run clients.go PORT. Needs redigo.
package main

import (
	"fmt"
	"os"
	"sync"

	"github.com/gomodule/redigo/redis"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Works off the jobs that nobody else has taken, page by page.
func work(client redis.Conn) {
	for cursor, first := uint64(0), true; first || cursor != 0; first = false {
		var jobs []string
		must(redis.Scan(must(redis.Values(client.Do("SCAN", cursor, "MATCH", "job:*", "COUNT", 20))), &cursor, &jobs))
		for _, job := range jobs {
			must(client.Do("WATCH", job))
			amount, err := redis.Int(client.Do("GET", job))
			if err == redis.ErrNil {
				must(client.Do("UNWATCH"))
				continue
			}
			client.Send("MULTI")
			client.Send("DEL", job)
			client.Send("INCRBY", "total", must(amount, err))
			must(client.Do("EXEC"))
		}
	}
}

func main() {
	pool := redis.Pool{Dial: func() (redis.Conn, error) {
		return redis.Dial("tcp", "127.0.0.1:"+os.Args[1], redis.DialDatabase(3), redis.DialClientName("worker"))
	}}
	client := pool.Get()
	for number := 1; number <= 300; number++ {
		client.Send("SET", fmt.Sprint("job:", number), number, "EX", 600)
	}
	must(client.Do(""))
	var workers sync.WaitGroup
	for count := 0; count < 4; count++ {
		workers.Add(1)
		go func() {
			defer workers.Done()
			work(pool.Get())
		}()
	}
	workers.Wait()
	if total := must(redis.Int(client.Do("GET", "total"))); total != 300*301/2 {
		panic(total)
	}
	fmt.Println("ok: each job was done once")
}
