package accounts

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

func TestMain(m *testing.M) {
	seed.Rapid()
	m.Run()
}
