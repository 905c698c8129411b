//go:build ignore

package main

import "github.com/compozy/temporal-redis/redisstate"

// Releases before 1.0 are built with this file instead of changes.go. The early ones write a change into the cache.

func changeState(changes *redisstate.Changes[string], id, text string) { changes.Put(id, text) }

func changePart(changes *redisstate.Changes[texts], id, text string) {
	redisstate.PutPart(changes, id, text, text)
}
