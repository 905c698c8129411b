//go:build integration

package e2e

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/converter"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// scrambling is a codec whose results look encrypted. It cannot decode them.
type scrambling struct{ converter.PayloadCodec }

func (scrambling) Encode([]*commonpb.Payload) ([]*commonpb.Payload, error) {
	return []*commonpb.Payload{{Data: []byte(rand.Text())}}, nil
}

// panicking is a codec that must not be called.
type panicking struct{ converter.PayloadCodec }

func (panicking) Encode([]*commonpb.Payload) ([]*commonpb.Payload, error) { panic("no key service") }

// laterPlugin changes a client's options after the plugin has seen them.
type laterPlugin struct {
	client.PluginBase
	change func(*client.Options)
}

func (laterPlugin) Name() string { return "later" }

func (l laterPlugin) ConfigureClient(_ context.Context, o client.PluginConfigureClientOptions) error {
	l.change(o.ClientOptions)
	return nil
}

func TestProgramThatEncryptsStartsOnlyWithKeysForRedis(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		codec       converter.PayloadCodec
		keys, error string
	}{
		"encrypts":           {codec: scrambling{}, error: "encrypts its payloads, but Redis"},
		"encrypts, and none": {codec: scrambling{}, keys: "none"},
		"compresses":         {codec: converter.NewZlibCodec(converter.ZlibCodecOptions{AlwaysEncode: true})},
		"fails":              {codec: panicking{}, error: "cannot check"},
		"fails, with keys":   {codec: panicking{}, keys: "k:" + strings.Repeat("A", 43)},
	} {
		inGRPC, err := converter.NewPayloadCodecGRPCClientInterceptor(converter.PayloadCodecGRPCClientInterceptorOptions{
			Codecs: []converter.PayloadCodec{test.codec},
		})
		must(t, err)
		for where, addCodec := range map[string]func(*client.Options){
			"converter": func(o *client.Options) {
				o.DataConverter = converter.NewCodecDataConverter(converter.GetDefaultDataConverter(), test.codec)
			},
			"gRPC": func(o *client.Options) {
				o.ConnectionOptions.DialOptions = append(o.ConnectionOptions.DialOptions, grpc.WithUnaryInterceptor(inGRPC))
			},
		} {
			for how, start := range waysToStart {
				t.Run(name+"/"+where+"/"+how, func(t *testing.T) {
					t.Parallel()
					plugin := newPlugin(t, redistest.Shared(t).URL(), func(o *worker.Options) {
						o.Environment = func(name string) (string, bool) {
							return map[string]string{"REDIS_ENCRYPTION_KEYS": test.keys}[name], true
						}
					})
					err := start(t, plugin, client.Options{HostPort: temporalAddr, Logger: quiet, ConnectionOptions: devserver.Connection()}, addCodec)
					if test.error == "" {
						must(t, err)
					} else if err == nil || !strings.Contains(err.Error(), test.error) || !strings.Contains(err.Error(), "REDIS_ENCRYPTION_KEYS") {
						t.Errorf("got %v; want an error with %q and the remedy", err, test.error)
					}
				})
			}
		}
	}
}

// waysToStart combine the plugin with a client that has a codec, and return the error of the start.
var waysToStart = map[string]func(*testing.T, *worker.Plugin, client.Options, func(*client.Options)) error{
	"a later plugin adds the codec": func(t *testing.T, plugin *worker.Plugin, o client.Options, addCodec func(*client.Options)) error {
		t.Helper()
		o.Plugins = []client.Plugin{plugin, laterPlugin{change: addCodec}}
		c, err := client.Dial(o)
		if err == nil {
			c.Close()
		}
		return err
	},
	"from an existing client": func(t *testing.T, plugin *worker.Plugin, o client.Options, addCodec func(*client.Options)) error {
		t.Helper()
		addCodec(&o)
		c, err := client.NewClientFromExisting(dialSetup(t, o).client, client.Options{DataConverter: o.DataConverter, Logger: quiet, Plugins: []client.Plugin{plugin}})
		if err == nil {
			c.Close()
		}
		return err
	},
	"only on the worker": func(t *testing.T, plugin *worker.Plugin, o client.Options, addCodec func(*client.Options)) error {
		t.Helper()
		dialSetup(t, client.Options{Plugins: []client.Plugin{plugin}}) // another client has the plugin
		addCodec(&o)
		s := dialSetup(t, o)
		w := sdkworker.New(s.client, s.queue, sdkworker.Options{Plugins: []sdkworker.Plugin{plugin}})
		err := w.Start()
		if err == nil {
			w.Stop()
		}
		return err
	},
}
