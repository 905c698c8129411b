package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/contrib/envconfig"
	sdklog "go.temporal.io/sdk/log"
	"google.golang.org/grpc"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/internal/temporalapi/routing"
	"github.com/compozy/temporal-redis/worker"
)

// fromEnvironment is the value of --temporal that selects the TEMPORAL_* variables and the default profile.
const fromEnvironment = "env"

// StatusSource returns a status source for the Temporal server that the flags select, or nil if they select none. Call
// it before NewPlugin, because a Temporal profile can change the namespace from which the Redis key prefix is derived.
func (c *Connection) StatusSource(ctx context.Context, env Lookup) (*view.TrackedSource, error) {
	if c.TemporalAddress == "" && c.TemporalProfile == "" {
		return nil, nil
	}
	options, err := c.TemporalOptions(env)
	if err != nil {
		return nil, err
	}
	server, err := NewTemporalClient(ctx, options)
	if err != nil {
		return nil, err
	}
	return &view.TrackedSource{TemporalSource: worker.NewStatusSource(server, nil)}, nil
}

// TemporalOptions returns the options of the Temporal client. The TEMPORAL_* variables and profiles apply only if a
// flag asks for them, so that an API key from the environment is never sent to a server for which it was not meant.
// Flags override both. The resulting Temporal namespace is also stored in c, because the Redis key prefix is derived
// from it.
func (c *Connection) TemporalOptions(env Lookup) (client.Options, error) {
	if !c.UsesTemporalProfile() {
		return client.Options{HostPort: c.TemporalAddress, Namespace: c.TemporalNamespace}, nil
	}

	profile, err := envconfig.LoadClientConfigProfile(envconfig.LoadClientConfigProfileOptions{
		ConfigFileProfile: c.TemporalProfile, EnvLookup: temporalEnvironment(env),
	})
	// Report only the line number, because a parse error quotes the file, which may contain API keys.
	if syntax, ok := errors.AsType[toml.ParseError](err); ok {
		return client.Options{}, fmt.Errorf("line %d of Temporal's config file is not valid TOML; correct it, or set TEMPORAL_CONFIG_FILE",
			syntax.Position.Line)
	}
	if err != nil {
		return client.Options{}, fmt.Errorf("load the Temporal profile: %w; `temporal config list` shows the profiles", err)
	}
	secrets := secretsOf(&profile)
	options, err := profile.ToClientOptions(envconfig.ToClientOptionsRequest{})
	if err != nil {
		return client.Options{}, fmt.Errorf("%s; check the TEMPORAL_TLS_* variables and the profile", secrets.redact(err.Error()))
	}

	if c.TemporalAddress != fromEnvironment {
		options.HostPort = cmp.Or(c.TemporalAddress, options.HostPort)
	}
	if !c.flagSet.Changed(temporalNamespaceFlag) {
		c.TemporalNamespace = cmp.Or(options.Namespace, c.TemporalNamespace)
	}
	options.Namespace = c.TemporalNamespace
	options.ConnectionOptions.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(secrets.redactErrors)}
	return options, nil
}

// UsesTemporalProfile reports whether the flags ask for the TEMPORAL_* variables and a profile.
func (c *Connection) UsesTemporalProfile() bool {
	return c.TemporalAddress == fromEnvironment || c.TemporalProfile != ""
}

// NewTemporalClient returns a client that connects when it is first used. Its connection is closed when ctx ends.
func NewTemporalClient(ctx context.Context, options client.Options) (client.Client, error) {
	options.Logger = sdklog.NewStructuredLogger(slog.New(slog.DiscardHandler))
	options.ConnectionOptions.DialOptions = append(options.ConnectionOptions.DialOptions, grpc.WithChainUnaryInterceptor(routing.EscapeHeader))
	c, err := client.NewLazyClient(options)
	if err != nil {
		return nil, fmt.Errorf("--temporal: %w", err)
	}
	context.AfterFunc(ctx, c.Close)
	return c, nil
}

// temporalEnvironment lets envconfig read the variables of the command.
type temporalEnvironment Lookup

// LookupEnv implements envconfig.EnvLookup. An empty variable counts as unset, as the REDIS_* variables do.
func (e temporalEnvironment) LookupEnv(name string) (string, bool) {
	value, _ := e(name)
	return value, value != ""
}

// Environ implements envconfig.EnvLookup, which needs it to find the TEMPORAL_GRPC_META_* variables.
func (e temporalEnvironment) Environ() (variables []string) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if value, ok := e(name); ok {
			variables = append(variables, name+"="+value)
		}
	}
	return variables
}

// secrets are texts that must not be shown.
type secrets []string

func secretsOf(profile *envconfig.ClientConfigProfile) secrets {
	s := secrets{profile.APIKey, strings.TrimPrefix(profile.GRPCMeta["authorization"], "Bearer ")}
	if tls := profile.TLS; tls != nil {
		for _, path := range []string{tls.ClientKeyPath, tls.ClientCertPath, tls.ServerCACertPath} {
			if strings.Contains(path, "PRIVATE KEY") { // the user has put the key itself where its path belongs
				s = append(s, path)
			}
		}
	}
	return slices.DeleteFunc(s, func(secret string) bool { return secret == "" })
}

func (s secrets) redact(text string) string {
	for _, secret := range s {
		text = strings.ReplaceAll(text, secret, "[redacted]")
	}
	return text
}

// redactErrors is a gRPC interceptor that removes the secrets from errors, because a proxy may quote the API key that
// it rejects.
func (s secrets) redactErrors(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	err := invoke(ctx, method, request, reply, conn, options...)
	if err == nil {
		return nil
	}
	failure := grpcstatus.Convert(err)
	if redacted := s.redact(failure.Message()); redacted != failure.Message() {
		return grpcstatus.Error(failure.Code(), redacted)
	}
	return err
}
