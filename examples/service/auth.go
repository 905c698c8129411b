package main

import (
	"crypto/subtle"
	"errors"
	"net/http"
	"strings"
)

// parseKeys returns the secret key of each tenant. It rejects a tenant name with a slash, which could match the
// workflow ids of another tenant.
func parseKeys(list string) (map[string]string, error) {
	keys := make(map[string]string)
	for pair := range strings.SplitSeq(list, ",") {
		tenant, key, _ := strings.Cut(pair, ":")
		if tenant == "" || key == "" || strings.Contains(tenant, "/") {
			return nil, errors.New("set TENANT_KEYS to NAME:KEY,NAME:KEY, without a slash in a name")
		}
		keys[tenant] = key
	}
	return keys, nil
}

// requireLogin uses HTTP basic authentication, which browsers also send with an EventSource. A cookie works as well.
func requireLogin(keys map[string]string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tenant, key, _ := r.BasicAuth()
		if want, exists := keys[tenant]; !exists || subtle.ConstantTimeCompare([]byte(key), []byte(want)) != 1 {
			w.Header().Set("WWW-Authenticate", `Basic realm="summaries"`)
			http.Error(w, "log in with your tenant's name and key", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// tenantOf returns the tenant of a request that has passed requireLogin.
func tenantOf(r *http.Request) string {
	tenant, _, _ := r.BasicAuth()
	return tenant
}

// mayWatch allows the id "", which stands for the web UI and its list. Each workflow in the list is checked too.
func mayWatch(r *http.Request, workflowID string) error {
	if workflowID != "" && !strings.HasPrefix(workflowID, tenantOf(r)+"/") {
		return errors.New("the workflow belongs to another tenant")
	}
	return nil
}
