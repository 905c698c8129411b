package codecprobe

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/grpc"
)

// codec encodes the protobuf of each payload.
type codec func([]byte) []byte

func (c codec) Encode(in []*commonpb.Payload) (out []*commonpb.Payload, _ error) {
	for _, p := range in {
		data, err := p.Marshal()
		if err != nil {
			return nil, err
		}
		out = append(out, &commonpb.Payload{Metadata: map[string][]byte{"encoding": []byte("binary/test")}, Data: c(data)})
	}
	return out, nil
}

func (codec) Decode(in []*commonpb.Payload) ([]*commonpb.Payload, error) { return in, nil }

// renamed is a codec with another name of its encoding.
type renamed struct {
	codec
	encoding string
}

func (r renamed) Encode(in []*commonpb.Payload) ([]*commonpb.Payload, error) {
	out, err := r.codec.Encode(in)
	for _, p := range out {
		p.Metadata["encoding"] = []byte(r.encoding)
	}
	return out, err
}

type failing struct{ codec }

func (failing) Encode([]*commonpb.Payload) ([]*commonpb.Payload, error) {
	return nil, errors.New("no key service")
}

func inConverter(codecs ...converter.PayloadCodec) converter.DataConverter {
	return converter.NewCodecDataConverter(converter.GetDefaultDataConverter(), codecs...)
}

func inGRPC(t *testing.T, codecs ...converter.PayloadCodec) grpc.UnaryClientInterceptor {
	t.Helper()
	interceptor, err := converter.NewPayloadCodecGRPCClientInterceptor(converter.PayloadCodecGRPCClientInterceptorOptions{Codecs: codecs})
	if err != nil {
		t.Fatal(err)
	}
	return interceptor
}

func chainOf(options ...grpc.DialOption) Chain { return ChainOfOptions("127.0.0.1:1", options) }

func TestEncrypts_tells_encryption_from_compression_and_encoding(t *testing.T) {
	t.Parallel()
	zlib := converter.NewZlibCodec(converter.ZlibCodecOptions{AlwaysEncode: true})
	toBase64 := codec(func(data []byte) []byte { return base64.StdEncoding.AppendEncode(nil, data) })
	cipher := codec(func(data []byte) []byte {
		for i := range data {
			data[i] ^= byte(i*7 + 1)
		}
		return data
	})
	withNonce := codec(func(data []byte) []byte { return append(cipher(data), rand.Text()...) })
	gzipped := codec(func(data []byte) []byte {
		var out bytes.Buffer
		w := gzip.NewWriter(&out)
		_, _ = w.Write(data)
		_ = w.Close()
		return out.Bytes()
	})
	for name, test := range map[string]struct {
		codecs   []converter.PayloadCodec // the last one encodes first
		encrypts bool
	}{
		"none":                  {},
		"zlib":                  {codecs: []converter.PayloadCodec{zlib}},
		"gzip":                  {codecs: []converter.PayloadCodec{gzipped}},
		"zstd":                  {codecs: []converter.PayloadCodec{codec(func(data []byte) []byte { return zstd.EncodeTo(nil, data) })}},
		"Snappy":                {codecs: []converter.PayloadCodec{codec(func(data []byte) []byte { return s2.EncodeSnappy(nil, data) })}},
		"hex":                   {codecs: []converter.PayloadCodec{codec(func(data []byte) []byte { return hex.AppendEncode(nil, data) })}},
		"base64":                {codecs: []converter.PayloadCodec{toBase64}},
		"zlib, then base64":     {codecs: []converter.PayloadCodec{toBase64, zlib}},
		"Brotli, by its name":   {codecs: []converter.PayloadCodec{renamed{cipher, "binary/brotli"}}},
		"Brotli and a cipher":   {codecs: []converter.PayloadCodec{renamed{cipher, "binary/brotli+aes"}}, encrypts: true},
		"a cipher, then Brotli": {codecs: []converter.PayloadCodec{renamed{cipher, "binary/brotli"}, withNonce}, encrypts: true},
		"a cipher":              {codecs: []converter.PayloadCodec{cipher}, encrypts: true},
		"zlib, then a cipher":   {codecs: []converter.PayloadCodec{cipher, zlib}, encrypts: true},
		"a cipher as base64":    {codecs: []converter.PayloadCodec{toBase64, cipher}, encrypts: true},
	} {
		if got, err := Encrypts(t.Context(), inConverter(test.codecs...), nil); got != test.encrypts || err != nil {
			t.Errorf("%s in the data converter: got %t, %v", name, got, err)
		}
		interceptor := inGRPC(t, test.codecs...)
		for _, option := range []grpc.DialOption{grpc.WithUnaryInterceptor(interceptor), grpc.WithChainUnaryInterceptor(interceptor)} {
			if got, err := Encrypts(t.Context(), nil, chainOf(option)); got != test.encrypts || err != nil {
				t.Errorf("%s in gRPC: got %t, %v", name, got, err)
			}
		}
	}
}

func TestEncrypts_sees_a_cipher_that_restores_the_request_afterwards(t *testing.T) {
	t.Parallel()
	inPlace := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		request, _ := req.(*workflowservice.RespondQueryTaskCompletedRequest)
		for _, p := range request.GetQueryResult().GetPayloads() {
			defer func(plain []byte) { p.Data = plain }(p.Data)
			p.Data = []byte(rand.Text())
		}
		return next(ctx, method, req, reply, cc)
	}
	if got, err := Encrypts(t.Context(), nil, ChainOf(nil, inPlace)); !got || err != nil {
		t.Errorf("got %t, %v; want true", got, err)
	}
}

func TestEncrypts_accepts_a_converter_for_only_some_types(t *testing.T) {
	t.Parallel()
	for _, only := range []converter.PayloadConverter{converter.NewProtoPayloadConverter(), converter.NewByteSlicePayloadConverter()} {
		if got, err := Encrypts(t.Context(), converter.NewCompositeDataConverter(only), nil); got || err != nil {
			t.Errorf("%s: got %t, %v; want false", only.Encoding(), got, err)
		}
	}
}

func TestEncrypts_does_not_take_an_interceptor_that_rejects_everything_for_a_codec(t *testing.T) {
	t.Parallel()
	reject := func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
		return errors.New("no token yet")
	}
	if got, err := Encrypts(t.Context(), nil, ChainOf(nil, reject)); got || err != nil {
		t.Errorf("got %t, %v; want false", got, err)
	}
}

func TestEncrypts_reports_a_codec_that_fails_panics_or_hangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		for want, broken := range map[string]converter.PayloadCodec{
			"no key service": failing{},
			"panicked":       codec(func([]byte) []byte { panic("no tenant") }),
			"not returned":   codec(func(data []byte) []byte { <-release; return data }),
		} {
			_, ofConverter := Encrypts(t.Context(), inConverter(broken), nil)
			_, ofGRPC := Encrypts(t.Context(), nil, ChainOf(nil, inGRPC(t, broken)))
			for _, err := range []error{ofConverter, ofGRPC} {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v; want an error with %q", err, want)
				}
			}
		}
	})
}

// This test fails if a new SDK creates its interceptor for failures under another name.
func TestFailures_recognizes_the_interceptor_of_the_SDK(t *testing.T) {
	t.Parallel()
	hiding, err := converter.NewFailureGRPCClientInterceptor(converter.NewFailureGRPCClientInterceptorOptions{EncodeCommonAttributes: true})
	if err != nil {
		t.Fatal(err)
	}
	brokenCodec := inGRPC(t, failing{})
	for want, option := range map[bool]grpc.DialOption{
		true: grpc.WithChainUnaryInterceptor(hiding, brokenCodec), false: grpc.WithChainUnaryInterceptor(brokenCodec),
	} {
		var failures Failures
		failures.probe(new(chainOf(option)))
		if got := failures.MayBeChanged(); got != want {
			t.Errorf("got %t; want %t", got, want)
		}
	}
}

func TestFailures_may_be_changed_only_until_a_probe_succeeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		failure := errors.New("no token yet")
		var failures Failures
		failures.Add(func(context.Context, string, any, any, func(any)) error { return failure })
		failure = nil
		before := failures.MayBeChanged()
		synctest.Wait()
		if after := failures.MayBeChanged(); !before || after {
			t.Errorf("got %t after a failed probe, and %t after the next; want true and false", before, after)
		}
	})
}
