package interceptors

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/internal/keys"
)

var (
	errNoKey = errors.New("this worker's Options.LockKeys have no such function; " +
		"give it one, as the worker that scheduled the activity has")
	errNoWorkflow = errors.New("the activity has no workflow to lock; set Options.LockKey, or Policy.Lock to Off")
)

// locksOfPolicy returns the names that the policy's key function gives.
func (a *attempt) locksOfPolicy() ([]string, error) {
	function := a.policy.LockKey
	if function == "" {
		name, err := a.worker.options.LockKey(a.info)
		if err != nil {
			return nil, a.policyError(err)
		}
		return []string{name}, nil
	}

	namesOf := a.worker.options.LockKeys[function]
	if namesOf == nil {
		return nil, fmt.Errorf("Policy.LockKey is %q: %w", function, errNoKey)
	}
	names, err := namesOf(a.info)
	if err != nil {
		return nil, a.policyError(err)
	}
	if len(names) == 0 {
		return nil, a.policyError(fmt.Errorf("the key function %q names nothing to lock; name a resource, or set Policy.Lock to Off", function))
	}
	return names, nil
}

// workflowLockKey is the default of Options.LockKey.
func workflowLockKey(info activity.Info) (string, error) {
	if info.WorkflowExecution.ID == "" {
		return "", errNoWorkflow
	}
	key := keys.Escape(info.Namespace) + "/" + info.WorkflowExecution.ID
	if len(key) > keys.MaxIDBytes {
		sum := sha256.Sum256([]byte(key))
		return "sha256/" + hex.EncodeToString(sum[:]), nil
	}
	return key, nil
}
