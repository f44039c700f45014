// The load of the deployment tests, with default client settings: `load NAMESRV USER SECRET TOPIC`.
// A producer and a push consumer print their events as FaultLoad.java does, until they are killed.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

const (
	sendInterval = 25 * time.Millisecond
	lifetime     = 30 * time.Minute
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// resolve returns IP addresses, since the client takes no host names.
func resolve(list string) []string {
	var addresses []string
	for _, name := range strings.Split(list, ";") {
		address, err := net.ResolveTCPAddr("tcp4", name)
		check(err)
		addresses = append(addresses, address.String())
	}
	return addresses
}

func main() {
	rlog.SetLogLevel("error")
	nameServers, topic := resolve(os.Args[1]), os.Args[4]
	user := primitive.Credentials{AccessKey: os.Args[2], SecretKey: os.Args[3]}
	start := time.Now()
	report := func(client string, outcome string, detail any) {
		fmt.Println(time.Since(start).Milliseconds(), client, outcome, detail)
	}

	push, err := rocketmq.NewPushConsumer(consumer.WithNameServer(nameServers), consumer.WithCredentials(user),
		consumer.WithGroupName(topic+"-push"), consumer.WithInstance("push"))
	check(err)
	listen := func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, message := range messages {
			report("push", "ok", string(message.Body))
		}
		return consumer.ConsumeSuccess, nil
	}
	check(push.Subscribe(topic, consumer.MessageSelector{}, listen))
	check(push.Start())

	sender, err := rocketmq.NewProducer(producer.WithNameServer(nameServers), producer.WithCredentials(user),
		producer.WithGroupName(topic), producer.WithInstanceName("sync"))
	check(err)
	check(sender.Start())
	for number := 0; time.Since(start) < lifetime; number++ {
		time.Sleep(sendInterval)
		body := fmt.Sprint("sync-", number)
		if _, err := sender.SendSync(context.Background(), primitive.NewMessage(topic, []byte(body))); err != nil {
			report("sync", "failed", err)
		} else {
			report("sync", "ok", body)
		}
	}
}
