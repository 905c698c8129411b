//go:build unix

package main

import (
	"go.temporal.io/server/common/authorization"
	"go.temporal.io/server/common/cluster"
	"go.temporal.io/server/common/config"
	"go.temporal.io/server/common/log"
	"go.temporal.io/server/temporal"

	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
)

// startServer starts all of Temporal's services in this process. These include the internal frontend, through which the
// server's own workers get their permissions.
func startServer(o options, persistence config.Persistence) error {
	services, err := configureServices(o.port)
	if err != nil {
		return err
	}
	const clusterName = "active"
	server, err := temporal.NewServer(
		temporal.WithConfig(&config.Config{
			Global:      config.Global{Membership: config.Membership{BroadcastAddress: "127.0.0.1"}},
			Persistence: persistence,
			Services:    services,
			ClusterMetadata: &cluster.Config{
				MasterClusterName: clusterName, CurrentClusterName: clusterName, FailoverVersionIncrement: 10,
				ClusterInformation: map[string]cluster.ClusterInformation{
					clusterName: {Enabled: true, InitialFailoverVersion: 1, RPCAddress: loopback.Address(o.port)},
				},
			},
		}),
		temporal.ForServices(temporal.Services),
		temporal.WithDynamicConfigClient(o.settings),
		temporal.WithLogger(log.NewZapLogger(log.BuildZapLogger(log.Config{Level: o.logLevel}))),
		temporal.WithChainedFrontendGrpcInterceptors(rejectOldCalls),
		temporal.WithAuthorizer(authorization.NewDefaultAuthorizer()),
		temporal.WithClaimMapper(func(*config.Config) authorization.ClaimMapper { return claimMapper{namespace: o.namespace} }),
	)
	if err != nil {
		return err
	}
	return server.Start()
}

// configureServices gives each service its ports. Temporal stores a membership port in a smallint, so a port that the
// kernel chooses would be too high. Those of package loopback fit.
func configureServices(frontendPort int) (_ map[string]config.Service, err error) {
	services := map[string]config.Service{}
	for _, name := range temporal.Services {
		rpc := config.RPC{BindOnLocalHost: true}
		for _, port := range []*int{&rpc.GRPCPort, &rpc.MembershipPort, &rpc.HTTPPort} { // the frontends need HTTP for Nexus
			if *port, err = loopback.Port(); err != nil {
				return nil, err
			}
		}
		if name == "frontend" {
			rpc.GRPCPort = frontendPort
		}
		services[name] = config.Service{RPC: rpc}
	}
	return services, nil
}
