/** The problems of consumers of events, a part of `Problems.ts`. */

const ofConsumers = { severity: "warn", check: "consumers", topic: "consumers" } as const

const giveUp = "To give up its events, run titan machine drop-consumer {names}"

export const problems = {
  consumerFails: {
    ...ofConsumers,
    // The number of failed attempts at one event. Fewer failures span only seconds, and may just
    // mean that the system to which the consumer sends its events is restarting.
    threshold: 5,
    text: "the consumer {consumer} has failed {value} times in a row{detail}",
    advice: `repair its handler or the receiver. The leader keeps the events, and tries again by itself. ${giveUp}`,
    alerts: ["TitanConsumerFails"]
  },
  consumerHangs: {
    ...ofConsumers,
    text: "the consumer {consumer} makes no progress{detail}",
    advice: `repair its handler. ${giveUp}`
  },
  consumerWaits: {
    ...ofConsumers,
    text: "the consumer {consumer} waits",
    advice: "{reason}. The machine keeps its events meanwhile"
  },
  consumerNotBegun: {
    ...ofConsumers,
    text: "the consumer {consumer} waits for its start",
    advice: "{reason}. A consumer that starts \"now\" gets no events from before its start"
  },
  consumerMissing: {
    ...ofConsumers,
    text: "the consumer {consumer} has a backlog of {value}, but the program of the leader {servers} lacks it",
    advice: "deploy a program that has it. If you have removed or renamed it, run titan machine drop-consumer {names}"
  },
  consumerBehind: {
    ...ofConsumers,
    // The backlog as a share of its limit.
    threshold: 0.25,
    text: "the backlog of the consumer {consumer} is at {value} of its limit{detail}",
    advice: "at the limit, the leader refuses the machine's commands. Look for a handler that fails, hangs, is slow "
      + `or has left the program, or raise --backlog-bytes-max. ${giveUp}`,
    alerts: ["TitanConsumerBehind"]
  },
  consumerFull: {
    ...ofConsumers,
    severity: "fail",
    threshold: 1,
    text: "the backlog of the consumer {consumer} is full{detail}, so the leader refuses the machine's commands",
    advice: `repair its handler, or raise --backlog-bytes-max on all servers. ${giveUp}`,
    alerts: ["TitanConsumerFull"]
  }
} as const
