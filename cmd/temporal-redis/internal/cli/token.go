package cli

import "errors"

// TokenVariable is the variable with the token that protects the web UI.
const TokenVariable = "TEMPORAL_REDIS_TOKEN"

// TokenRemedy ends the errors about a web UI that would be open to others.
const TokenRemedy = "set " + TokenVariable + " to require a password, or pass --allow-all if a proxy authenticates all visitors"

// Token returns the token of the web UI, or "" if its variable is not set. An empty variable is an error, because it
// usually stands for a missing secret.
func Token(env Lookup) (string, error) {
	token, isSet := env(TokenVariable)
	if isSet && token == "" {
		return "", errors.New("the token is empty; " + TokenRemedy)
	}
	return token, nil
}
