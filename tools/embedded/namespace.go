//go:build unix

package main

import (
	"context"
	"fmt"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/server/common/authorization"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
)

// claimMapper gives each request the role write in the namespace, which is what the manual asks for. Only a request from
// devserver.AsAdmin may do more.
type claimMapper struct{ namespace string }

var _ authorization.ClaimMapperWithAuthInfoRequired = claimMapper{}

// AuthInfoRequired makes the server call GetClaims for requests without a token too.
func (claimMapper) AuthInfoRequired() bool { return false }

func (m claimMapper) GetClaims(caller *authorization.AuthInfo) (*authorization.Claims, error) {
	if caller.AuthToken == devserver.AdminAuthorization {
		return &authorization.Claims{System: authorization.RoleAdmin}, nil
	}
	return &authorization.Claims{Namespaces: map[string]authorization.Role{m.namespace: authorization.RoleWriter}}, nil
}

// registerNamespace creates the namespace as an administrator. It first checks that the role write cannot do that, because
// all tests would also pass on a server that denies nothing.
func registerNamespace(ctx context.Context, o options) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	conn, err := grpc.NewClient(loopback.Address(o.port), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	service := workflowservice.NewWorkflowServiceClient(conn)

	request := &workflowservice.RegisterNamespaceRequest{Namespace: o.namespace, WorkflowExecutionRetentionPeriod: durationpb.New(24 * time.Hour)}
	_, err = service.RegisterNamespace(ctx, request, grpc.WaitForReady(true))
	if got := status.Convert(err); got.Code() != codes.PermissionDenied {
		return fmt.Errorf("the authorizer has to deny that to the role write, but the response is %v %s", got.Code(), got.Message())
	}
	_, err = service.RegisterNamespace(devserver.AsAdmin(ctx), request)
	return err
}
