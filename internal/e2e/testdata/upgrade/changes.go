package main

import "github.com/compozy/temporal-redis/redisstate"

// Releases before 1.0 are built with changes_put.go instead of this file.

func changeState(changes *redisstate.Changes[string], id, _ string) { changes.Invalidate(id) }

func changePart(changes *redisstate.Changes[texts], id, _ string) { changes.Invalidate(id) }
