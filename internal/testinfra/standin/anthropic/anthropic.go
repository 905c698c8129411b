// Package anthropic has the few names of github.com/anthropics/anthropic-sdk-go/v2 that the manual uses. So the tests
// compile its samples, and that SDK stays out of go.mod. It sends nothing.
package anthropic

import (
	"context"

	"github.com/compozy/temporal-redis/internal/testinfra/standin/option"
)

// ModelClaudeSonnet5 is the name of a model.
const ModelClaudeSonnet5 = "claude-sonnet-5"

// The types of the SDK, with the fields that the manual uses.
type (
	// Client stands in for the SDK's client, and sends no requests.
	Client struct{ Messages MessageService }
	// MessageService replies to each message with "re: " and its text.
	MessageService struct{}
	// MessageNewParams is a request.
	MessageNewParams struct {
		Model     string
		MaxTokens int64
		Messages  []MessageParam
	}
	// MessageParam is a message of a request.
	MessageParam struct{ block Block }
	// Message is a reply.
	Message struct{ Content []Block }
	// Block is a part of a message.
	Block struct{ Text string }
)

// NewClient ignores its options.
func NewClient(...option.RequestOption) Client { return Client{} }

// NewTextBlock returns a block.
func NewTextBlock(text string) Block { return Block{Text: text} }

// NewUserMessage returns a message.
func NewUserMessage(block Block) MessageParam { return MessageParam{block: block} }

// New replies to a request.
func (MessageService) New(_ context.Context, request MessageNewParams) (*Message, error) {
	return &Message{Content: []Block{{Text: "re: " + request.Messages[0].block.Text}}}, nil
}
