package throttling

import (
	"testing"
	"testing/synctest"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestErrors_are_told_apart_by_their_cause(t *testing.T) {
	t.Parallel()
	for cause, want := range map[enumspb.ResourceExhaustedCause]bool{
		enumspb.RESOURCE_EXHAUSTED_CAUSE_RPS_LIMIT:     true,
		enumspb.RESOURCE_EXHAUSTED_CAUSE_APS_LIMIT:     true,
		enumspb.RESOURCE_EXHAUSTED_CAUSE_OPS_LIMIT:     true,
		enumspb.RESOURCE_EXHAUSTED_CAUSE_BUSY_WORKFLOW: false,
	} {
		ofSDK := serviceerror.NewResourceExhausted(cause, "limit exceeded")
		for _, err := range []error{ofSDK, serviceerror.ToStatus(ofSDK).Err()} {
			if IsThrottled(err) != want || !IsBusy(err) {
				t.Errorf("%v as %T: throttled %v, busy %v; want %v and true", cause, err, IsThrottled(err), IsBusy(err), want)
			}
		}
	}
	for _, err := range []error{nil, status.Error(codes.ResourceExhausted, "message larger than max")} {
		if IsThrottled(err) || IsBusy(err) {
			t.Errorf("%v counts as a limit of the server", err)
		}
	}
}

func TestPeriod_is_long_only_if_rejections_continue(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		rejectionSeconds []int
		wantEndSeconds   int
	}{
		"none":        {},
		"a burst":     {rejectionSeconds: []int{0, 3}, wantEndSeconds: 13},
		"continuous":  {rejectionSeconds: []int{0, 5, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20}, wantEndSeconds: 110},
		"a relapse":   {rejectionSeconds: []int{0, 3, 15, 15, 15, 15}, wantEndSeconds: 55},
		"two apart":   {rejectionSeconds: []int{0, 25}, wantEndSeconds: 35},
		"rare bursts": {rejectionSeconds: []int{0, 60, 60, 120, 120}, wantEndSeconds: 130},
	} {
		synctest.Test(t, func(t *testing.T) {
			var period Period
			start := time.Now()
			for _, second := range test.rejectionSeconds {
				<-time.After(time.Duration(second)*time.Second - time.Since(start))
				period.NoteThrottled()
			}
			for _, lasts := period.Current(); lasts; _, lasts = period.Current() {
				<-time.After(time.Second)
			}
			if got := int(time.Since(start).Seconds()); got != test.wantEndSeconds {
				t.Errorf("%s: the period has ended after %d s; want %d", name, got, test.wantEndSeconds)
			}
		})
	}
}
