// Adds up 1 to 12 over a connection that loses answers: go run counting.go WAY PORT. Needs redigo, which never tries again by itself.
package main

import (
	"os"

	"github.com/gomodule/redigo/redis"
)

func main() {
	for offset := 0; offset < 12; {
		client, err := redis.Dial("tcp", "127.0.0.1:"+os.Args[2])
		if err != nil {
			panic(err)
		}
		client.Send("MULTI")
		client.Send("EXPECT", "offset", offset)
		client.Send("INCRBY", "total", offset+1)
		client.Send("SET", "offset", offset+1)
		_, err = client.Do("EXEC")
		// If it is refused, the first try has counted it.
		if _, isRefused := err.(redis.Error); err == nil || isRefused {
			offset++
		}
		client.Close()
	}
}
