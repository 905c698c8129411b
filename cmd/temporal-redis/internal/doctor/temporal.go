package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc/codes"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/worker"
)

// checkTemporal checks the Temporal server.
func checkTemporal(ctx context.Context, d *doctorCommand, options client.Options, env cli.Lookup) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	c, err := cli.NewTemporalClient(ctx, options)
	if err != nil {
		d.add(statusFail, "temporal", "server", "%v", err)
		return
	}
	address := cmp.Or(options.HostPort, client.DefaultHostPort)
	bounded, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	info, err := c.WorkflowService().GetSystemInfo(bounded, &workflowservice.GetSystemInfoRequest{})
	if err != nil {
		problem, remedy := diagnoseTemporal(err)
		if !d.UsesTemporalProfile() {
			remedy += "; for TLS and API keys, use --temporal env or --temporal-profile"
		}
		d.add(statusFail, "temporal", "server", "%s %s: %v; %s", address, problem, err, remedy)
		return
	}

	d.add(statusOK, "temporal", "server", "Temporal %s at %s", info.GetServerVersion(), address)
	checkAttempts(bounded, d, c, info.GetServerVersion())
	checkListing(bounded, d, c.WorkflowService())
	checkPollers(d, info.GetServerVersion())
	if d.queue != "" {
		if err := checkWorkers(bounded, d, c); err != nil {
			d.add(statusFail, "temporal", "workers", "%v", err)
		}
	}
	if d.speed {
		if err := checkSpeed(bounded, d, c); err != nil {
			d.add(statusFail, "temporal", "speed", "the test workflow did not complete: %v; on a slow server, raise --timeout", err)
		} else {
			checkExtension(ctx, d, c)
		}
	}
	checkEncryption(ctx, d, c.WorkflowService(), env)
}

// checkPollers warns if the server may use Temporal's old task matcher, with which workers need more pollers than the
// SDK's default of two. It goes by the server's version, because no API reports which matcher is in use.
func checkPollers(d *doctorCommand, version string) {
	const firstWithNewMatcher = 31
	var minor int
	if _, err := fmt.Sscanf(version, "1.%d", &minor); err == nil && minor < firstWithNewMatcher {
		d.add(statusWarn, "temporal", "pollers", "before Temporal 1.31, a fan-out can stall for 2 s on a task queue with few pollers; "+
			"unless the server has matching.useNewMatcher, set MaxConcurrentActivityTaskPollers to %d in the options of its worker "+
			"(docs/deploying.md#pollers)", worker.DefaultActivityPollers)
	}
}

// diagnoseTemporal explains why the first request to a server has failed. It recognizes TLS errors by their text,
// because gRPC does not preserve their types.
func diagnoseTemporal(err error) (problem, remedy string) {
	const clientCertificate = "TEMPORAL_TLS_CLIENT_CERT_PATH and TEMPORAL_TLS_CLIENT_KEY_PATH"
	code := serviceerror.ToStatus(err).Code()
	mentions := func(text string) bool { return strings.Contains(err.Error(), text) }
	switch {
	case code == codes.Unauthenticated, code == codes.PermissionDenied:
		return "rejects the credentials", "set TEMPORAL_API_KEY to a key that is valid for the namespace, or " + clientCertificate
	case mentions("remote error: tls:"):
		return "wants a client certificate that it trusts", "set " + clientCertificate
	case mentions("x509:"):
		return "has a certificate that this machine does not accept", "set TEMPORAL_TLS_SERVER_CA_CERT_PATH or TEMPORAL_TLS_SERVER_NAME"
	case mentions("does not look like a TLS handshake"):
		return "does not use TLS", "set TEMPORAL_TLS=false, or use the address of its TLS port"
	case mentions("server preface"), mentions("broken pipe"), mentions("connection reset"):
		return "accepts the connection, and then closes it", "if it is Temporal's frontend, set TEMPORAL_TLS=true, and for mTLS " + clientCertificate
	}
	return "does not respond", "use the address of the frontend (usually port 7233), and check that firewalls allow connections from this machine"
}

// runWorkflow runs a workflow and its activity on a worker and a task queue of their own. result may be nil.
func runWorkflow(ctx context.Context, c client.Client, timeout time.Duration, workflowFunc, activityFunc, result any) error {
	name := uniqueName()
	w := sdkworker.New(c, name, sdkworker.Options{})
	w.RegisterActivity(activityFunc)
	w.RegisterWorkflowWithOptions(workflowFunc, workflow.RegisterOptions{Name: doctorName})
	if err := w.Start(); err != nil {
		return err
	}
	defer w.Stop()

	run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: name, TaskQueue: name, WorkflowExecutionTimeout: timeout}, doctorName)
	if err != nil {
		return err
	}
	return run.Get(ctx, result)
}

// uniqueName returns a name for a test workflow and its task queue.
func uniqueName() string { return fmt.Sprint(doctorName, "-", time.Now().UnixNano()) }
