// `serve NAMESRV` holds classic clients with default settings, and executes the commands on
// standard input. tests/clients/README.md describes them.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

// The property that tells the local transaction how to end.
const ending = "ending"

type command struct {
	N             int
	Do            string
	Client        string
	Instance      string
	Group         string
	Subscriptions map[string]string
	Orderly       bool
	Broadcasting  bool
	WorkMs        int64  `json:"work_ms"`
	FailTag       string `json:"fail_tag"`
	Verdict       string
	Topic         string
	Body          string
	Tag           string
	Transaction   string
}

type fields map[string]interface{}

var (
	nameServers = []string{os.Args[1]}
	// The producers and consumers, by name.
	clients sync.Map
)

func report(event string, line fields) {
	line["event"] = event
	text, err := json.Marshal(line)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(text))
}

func (c *command) reportMessage(event string, message *primitive.MessageExt, rejected bool) {
	report(event, fields{"client": c.Client, "message": fields{"body": string(message.Body)}, "rejected": rejected})
}

func state(decision string) primitive.LocalTransactionState {
	switch decision {
	case "commit":
		return primitive.CommitMessageState
	case "rollback":
		return primitive.RollbackMessageState
	default:
		return primitive.UnknowState
	}
}

func (c *command) ExecuteLocalTransaction(message *primitive.Message) primitive.LocalTransactionState {
	return state(message.GetProperty(ending))
}

func (c *command) CheckLocalTransaction(message *primitive.MessageExt) primitive.LocalTransactionState {
	c.reportMessage("asked", message, false)
	return state(c.Verdict)
}

func (c *command) start(client interface{ Start() error }, err error) error {
	if err != nil {
		return err
	}
	clients.Store(c.Client, client)
	return client.Start()
}

func (c *command) producer() error {
	options := []producer.Option{
		producer.WithNameServer(nameServers), producer.WithGroupName(c.Group), producer.WithInstanceName(c.Instance),
	}
	if c.Verdict != "" {
		return c.start(rocketmq.NewTransactionProducer(c, options...))
	}
	return c.start(rocketmq.NewProducer(options...))
}

func (c *command) send() error {
	client, _ := clients.Load(c.Client)
	message := primitive.NewMessage(c.Topic, []byte(c.Body)).WithTag(c.Tag)
	if c.Transaction == "" {
		return stored(client.(rocketmq.Producer).SendSync(context.Background(), message))
	}

	message.WithProperty(ending, c.Transaction)
	result, err := client.(rocketmq.TransactionProducer).SendMessageInTransaction(context.Background(), message)
	if err != nil {
		return err
	}
	return stored(result.SendResult, nil)
}

func stored(result *primitive.SendResult, err error) error {
	if err == nil && result.Status != primitive.SendOK {
		return fmt.Errorf("send status %d", result.Status)
	}
	return err
}

// A batch has one message by default.
func (c *command) listen(_ context.Context, batch ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
	time.Sleep(time.Duration(c.WorkMs) * time.Millisecond)

	rejected := batch[0].GetTags() == c.FailTag
	c.reportMessage("received", batch[0], rejected)
	if rejected {
		return consumer.ConsumeRetryLater, nil
	}
	return consumer.ConsumeSuccess, nil
}

func (c *command) push() error {
	model := consumer.Clustering
	if c.Broadcasting {
		model = consumer.BroadCasting
	}
	push, err := rocketmq.NewPushConsumer(
		consumer.WithNameServer(nameServers), consumer.WithGroupName(c.Group), consumer.WithInstance(c.Instance),
		consumer.WithConsumerModel(model), consumer.WithConsumerOrder(c.Orderly))
	if err != nil {
		return err
	}

	for topic, filter := range c.Subscriptions {
		selector := consumer.MessageSelector{Type: consumer.TAG, Expression: filter}
		if err := push.Subscribe(topic, selector, c.listen); err != nil {
			return err
		}
	}
	return c.start(push, nil)
}

func (c *command) execute() error {
	switch c.Do {
	case "producer":
		return c.producer()
	case "send":
		return c.send()
	case "push":
		return c.push()
	case "close":
		client, _ := clients.LoadAndDelete(c.Client)
		return client.(rocketmq.PushConsumer).Shutdown()
	default:
		return fmt.Errorf("unknown command %s", c.Do)
	}
}

func main() {
	rlog.SetLogLevel("warn")
	report("ready", fields{})

	for input := json.NewDecoder(os.Stdin); input.More(); {
		c := &command{}
		if err := input.Decode(c); err != nil {
			log.Fatal(err)
		}
		go func() {
			answer := fields{"n": c.N}
			if err := c.execute(); err != nil {
				answer["error"] = err.Error()
			}
			report("answer", answer)
		}()
	}
}
