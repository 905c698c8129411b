package reclaim

import (
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// The tests on real servers import package notifier, so they cannot be inside this package.

const FloodShare = floodShare

type RoundResult = roundResult

func (r *roundResult) HasEnded() bool { return !r.at.IsZero() }

func (g *Guard) SetSampleSize(logs int)         { g.sampleSize = logs }
func (g *Guard) SetReadingTime(d time.Duration) { g.readingTime = d }
func (g *Guard) SetMaxSpike(d time.Duration)    { g.maxSpike = d }

func (g *Guard) Metrics() *telemetry.Metrics              { return g.tel.Metrics }
func (g *Guard) LastRound() *RoundResult                  { return g.lastRound(g.Monitor.Master("")) }
func (g *Guard) LogsOn(master redis.UniversalClient) Logs { return g.redis.LogsOn(master) }

func (g *Guard) AdmissionAt(m *memory.Master, u memory.Usage) Admission { return g.admissionAt(m, u) }
func (g *Guard) IsFlooding(m *memory.Master, u memory.Usage) bool       { return g.isFlooding(m, u) }
