// Package bus keeps Redis pub/sub channels subscribed on one connection.
//
// Redis does not resend a pub/sub message that it could not deliver, so the bus does not guarantee delivery. It
// reports instead when messages may have been lost: each time Redis confirms a subscription, the first time or
// after a reconnection, it calls Listener.State, and the caller reads from elsewhere what it may have missed.
//
// A connection can be dead without having been closed. The bus sends a PING every Options.ProbeEvery and replaces a
// connection on which nothing arrived for three of these intervals. It reconnects at most 1 s after Redis is
// available again.
//
// Not for data that must arrive, nor for work in the callbacks: these run on the receiving goroutine.
package bus
