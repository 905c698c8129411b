// Package mockvisibility is a Temporal server that only lists open workflows. It can have far more of them than a
// development server could start in a test.
package mockvisibility

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Run is an open run.
type Run struct {
	WorkflowID, RunID, TaskQueue string
	Started                      time.Time
	Delay                        time.Duration // from Started until the run is due
}

// Server is safe for concurrent use.
type Server struct {
	workflowservice.UnimplementedWorkflowServiceServer
	Addr string
	// Requests counts the requests for lists, and Listings those for a first page of running workflows.
	Requests, Listings atomic.Int64

	server *grpc.Server

	mu              sync.Mutex
	running, paused []Run
	reject          func(query string) error
}

// Start starts a server on loopback.
func Start(ctx context.Context) (*Server, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &Server{Addr: listener.Addr().String(), server: grpc.NewServer(), reject: func(string) error { return nil }}
	workflowservice.RegisterWorkflowServiceServer(s.server, s)
	go func() { _ = s.server.Serve(listener) }() // ends with Stop
	return s, nil
}

// Stop stops the server.
func (s *Server) Stop() { s.server.Stop() }

// SetRuns replaces the open runs.
func (s *Server) SetRuns(running, paused []Run) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.paused = running, paused
}

// Reject makes each request for workflows fail with the error that reject returns for its query, unless that is nil.
func (s *Server) Reject(reject func(query string) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reject = reject
}

// ListWorkflowExecutions lists the paused runs if the query mentions them, and otherwise the running ones.
func (s *Server) ListWorkflowExecutions(
	_ context.Context, request *workflowservice.ListWorkflowExecutionsRequest,
) (*workflowservice.ListWorkflowExecutionsResponse, error) {
	s.Requests.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.reject(request.GetQuery()); err != nil {
		return nil, err
	}
	runs := s.running
	if strings.Contains(request.GetQuery(), "Paused") {
		runs = s.paused
	} else if len(request.GetNextPageToken()) == 0 {
		s.Listings.Add(1)
	}

	const maxPageSize = 1000 // Temporal's default

	from, _ := strconv.Atoi(string(request.GetNextPageToken())) // 0 without a token
	from = min(from, len(runs))
	to := min(from+min(int(request.GetPageSize()), maxPageSize), len(runs))
	page := new(workflowservice.ListWorkflowExecutionsResponse)
	for _, run := range runs[from:to] {
		page.Executions = append(page.Executions, &workflowpb.WorkflowExecutionInfo{
			Execution: &commonpb.WorkflowExecution{WorkflowId: run.WorkflowID, RunId: run.RunID},
			Type:      &commonpb.WorkflowType{Name: "Approval"}, TaskQueue: run.TaskQueue, StartTime: timestamppb.New(run.Started),
			ExecutionTime: timestamppb.New(run.Started.Add(run.Delay)),
		})
	}
	if to < len(runs) {
		page.NextPageToken = []byte(strconv.Itoa(to))
	}
	return page, nil
}

// ListSchedules lists no schedule.
func (s *Server) ListSchedules(context.Context, *workflowservice.ListSchedulesRequest) (*workflowservice.ListSchedulesResponse, error) {
	s.Requests.Add(1)
	return new(workflowservice.ListSchedulesResponse), nil
}
