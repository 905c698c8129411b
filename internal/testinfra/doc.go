// Package testinfra has the helpers that all tests share, and the list of releases. Its folders have the servers and
// other helpers of tests, benchmarks and the demo:
//
//	redistest             real redis-servers: single ones, Sentinel and Cluster; hooks for their clients
//	redistest/mini        an embedded Redis for unit tests
//	redistest/faultproxy  a bad network between a client and a server
//	devserver             a Temporal development server
//	pgtest                a PostgreSQL server
//	mockprovider          an account at a model provider, with its rate limits
//	mockvisibility        a Temporal server that only lists open workflows
//	standin               the few names of Anthropic's SDK that the manual's samples use
//	servicestack          examples/service with all its servers
//	apilist               the program that lists the exported API
//	testservers           the program that runs tests beside servers that they share
//	procs                 child processes that end with their parent
//	loopback              free ports, and small TCP servers
//	leak                  the check for goroutines and temporary files that tests leave behind
//	seed                  the seed of random tests, from SEED
package testinfra
