// Command embedded checks that a program can have both the plugin and Temporal's server. A server compiles only with
// the go.temporal.io/api of its own release, so this stops compiling if the plugin requires too new an SDK.
//
// `make embedded` compiles it, and nothing runs it.
package main

import (
	"fmt"

	"go.temporal.io/server/temporal"

	temporalredis "github.com/compozy/temporal-redis"
)

func main() {
	fmt.Printf("%T\n%T\n", temporal.NewServer, temporalredis.NewPlugin)
}
