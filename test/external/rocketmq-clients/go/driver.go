// Obeys the commands of ../driver.ts with RocketMQ's client for Go, which uses TLS.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	rocketmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
)

const (
	invisible = 10 * time.Second
	await     = 5 * time.Second
	// The default is 3 s. Tests run on busy machines.
	request = 20 * time.Second
	// After an error, for example when the broker is down.
	pause = 500 * time.Millisecond
)

type outgoing struct {
	Topic, Body, Tag, Group, Transaction string
	Keys                                 []string
	Properties                           map[string]string
	DelayMs                              int64
}

// The fields of all commands.
type command struct {
	ID, Concurrency, Failures                                 int
	SQL                                                       bool
	Topics                                                    []string
	Messages                                                  []outgoing
	Do, Client, Endpoints, Topic, Handle, Kind, Group, Filter string
}

type line map[string]any

type client interface{ GracefulStop() error }

var (
	clients  sync.Map
	printing sync.Mutex
)

func emit(value line) {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	printing.Lock()
	defer printing.Unlock()
	fmt.Println(string(text))
}

func configuration(c command) *rocketmq.Config {
	return &rocketmq.Config{Endpoint: c.Endpoints, ConsumerGroup: c.Group, Credentials: &credentials.SessionCredentials{}}
}

func produce(c command) error {
	check := func(message *rocketmq.MessageView) rocketmq.TransactionResolution {
		emit(line{"client": c.Client, "checked": message.GetMessageId()})
		if message.GetProperties()["outcome"] == "commit" {
			return rocketmq.COMMIT
		}
		return rocketmq.ROLLBACK
	}
	producer, err := rocketmq.NewProducer(configuration(c), rocketmq.WithTopics(c.Topics...),
		rocketmq.WithTransactionChecker(&rocketmq.TransactionChecker{Check: check}))
	if err != nil {
		return err
	}
	producer.SetRequestTimeout(request)
	clients.Store(c.Client, producer)
	return producer.Start()
}

func sendOne(producer rocketmq.Producer, given outgoing) line {
	message := &rocketmq.Message{Topic: given.Topic, Body: []byte(given.Body)}
	message.SetKeys(given.Keys...)
	for name, value := range given.Properties {
		message.AddProperty(name, value)
	}
	if given.Tag != "" {
		message.SetTag(given.Tag)
	}
	if given.Group != "" {
		message.SetMessageGroup(given.Group)
	}
	if given.DelayMs != 0 {
		message.SetDelayTimestamp(time.Now().Add(time.Duration(given.DelayMs) * time.Millisecond))
	}
	var receipts []*rocketmq.SendReceipt
	var err error
	if given.Transaction == "" {
		receipts, err = producer.Send(context.Background(), message)
	} else {
		transaction := producer.BeginTransaction()
		receipts, err = producer.SendWithTransaction(context.Background(), message, transaction)
		if err == nil && given.Transaction == "commit" {
			err = transaction.Commit()
		}
		if err == nil && given.Transaction == "rollback" {
			err = transaction.RollBack()
		}
	}
	if err != nil {
		return line{"error": err.Error()}
	}
	return line{"messageId": receipts[0].MessageID, "recallHandle": receipts[0].RecallHandle}
}

func send(c command) []line {
	found, _ := clients.Load(c.Client)
	sent := make([]line, len(c.Messages))
	numbers := make(chan int)
	var senders sync.WaitGroup
	for range c.Concurrency {
		senders.Go(func() {
			for at := range numbers {
				sent[at] = sendOne(found.(rocketmq.Producer), c.Messages[at])
			}
		})
	}
	for at := range c.Messages {
		numbers <- at
	}
	close(numbers)
	senders.Wait()
	return sent
}

// Prints the message. Returns whether it is to be acknowledged.
func received(c command, message *rocketmq.MessageView) bool {
	properties, keys := message.GetProperties(), message.GetKeys()
	if properties == nil {
		properties = map[string]string{}
	}
	if keys == nil {
		keys = []string{}
	}
	attempt := int(message.GetDeliveryAttempt())
	fields := line{
		"messageId": message.GetMessageId(), "body": string(message.GetBody()), "keys": keys, "properties": properties, "attempt": attempt,
	}
	if message.GetTag() != nil {
		fields["tag"] = *message.GetTag()
	}
	if message.GetMessageGroup() != nil {
		fields["group"] = *message.GetMessageGroup()
	}
	emit(line{"client": c.Client, "message": fields})
	return attempt > c.Failures
}

// Asks a simple consumer for messages until it is stopped.
type loop struct {
	consumer rocketmq.SimpleConsumer
	stop     chan struct{}
	ended    chan struct{}
}

func (l *loop) run(c command) {
	defer close(l.ended)
	for {
		select {
		case <-l.stop:
			return
		default:
		}
		// An error also means that there is no new message.
		messages, err := l.consumer.Receive(context.Background(), 16, invisible)
		if err != nil {
			time.Sleep(pause)
		}
		for _, message := range messages {
			var err error
			if received(c, message) {
				err = l.consumer.Ack(context.Background(), message)
			} else {
				err = l.consumer.ChangeInvisibleDuration(message, 0)
			}
			if err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		}
	}
}

func (l *loop) GracefulStop() error {
	close(l.stop)
	<-l.ended
	return l.consumer.GracefulStop()
}

func consume(c command) error {
	filter := rocketmq.NewFilterExpression(c.Filter)
	if c.SQL {
		filter = rocketmq.NewFilterExpressionWithType(c.Filter, rocketmq.SQL92)
	}
	subscriptions := map[string]*rocketmq.FilterExpression{c.Topic: filter}
	if c.Kind == "push" {
		listen := func(message *rocketmq.MessageView) rocketmq.ConsumerResult {
			if received(c, message) {
				return rocketmq.SUCCESS
			}
			return rocketmq.FAILURE
		}
		consumer, err := rocketmq.NewPushConsumer(configuration(c), rocketmq.WithPushAwaitDuration(await),
			rocketmq.WithPushSubscriptionExpressions(subscriptions),
			rocketmq.WithPushMessageListener(&rocketmq.FuncMessageListener{Consume: listen}))
		if err != nil {
			return err
		}
		consumer.SetRequestTimeout(request)
		clients.Store(c.Client, consumer)
		return consumer.Start()
	}
	consumer, err := rocketmq.NewSimpleConsumer(configuration(c), rocketmq.WithSimpleAwaitDuration(await),
		rocketmq.WithSimpleSubscriptionExpressions(subscriptions))
	if err != nil {
		return err
	}
	consumer.SetRequestTimeout(request)
	if err := consumer.Start(); err != nil {
		return err
	}
	started := &loop{consumer, make(chan struct{}), make(chan struct{})}
	clients.Store(c.Client, started)
	go started.run(c)
	return nil
}

func obey(c command) {
	answer := line{"id": c.ID}
	var err error
	switch c.Do {
	case "produce":
		err = produce(c)
	case "send":
		answer["sent"] = send(c)
	case "recall":
		found, _ := clients.Load(c.Client)
		_, err = found.(rocketmq.Producer).Recall(context.Background(), c.Topic, c.Handle)
	case "consume":
		err = consume(c)
	case "stop":
		found, _ := clients.LoadAndDelete(c.Client)
		err = found.(client).GracefulStop()
	default:
		err = fmt.Errorf("this client cannot %s", c.Do)
	}
	if err != nil {
		answer["error"] = err.Error()
	}
	emit(answer)
}

func main() {
	commands := json.NewDecoder(bufio.NewReader(os.Stdin))
	for {
		var c command
		if err := commands.Decode(&c); err == io.EOF {
			return
		} else if err != nil {
			panic(err)
		}
		go obey(c)
	}
}
