package clients

import (
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/bedrockruntime"

	temporalredis "github.com/compozy/temporal-redis"
)

// Bedrock returns a client for an AWS account. Temporary keys change, so the account needs a name.
func Bedrock(config aws.Config, awsAccount string) *bedrockruntime.Client {
	return bedrockruntime.NewFromConfig(config, func(o *bedrockruntime.Options) {
		o.HTTPClient = &http.Client{Transport: &temporalredis.Transport{
			Account: func(*http.Request) string { return awsAccount },
		}}
		o.Retryer = aws.NopRetryer{}
	})
}
