/**
 * Finds the consumers that wait, keep failing or are far behind. A consumer is a handler that the
 * leader runs for the events of a user's state machine.
 */
import type { ConsumerStatus } from "../../services/status/OwnMachine.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { visible } from "../../services/text/VisibleText.ts"
import { byteSize, counted, shellWord } from "../../services/text/Wording.ts"
import { answeredStatuses, type ClusterAnswers, currentStatuses } from "./ClusterHealth.ts"
import { type Finding, finding, problems } from "./Problems.ts"

/**
 * Returns the status to judge consumers by. That is the leader's, because the leader's backlog
 * limit applies. Without a leader, it is the status with the most applied entries.
 */
export const latestStatus = (answers: ClusterAnswers): ServerStatus | undefined =>
  answers.leader ?? answeredStatuses(answers).toSorted((a, b) => b.lastApplied - a.lastApplied)[0]

/**
 * Names a consumer in messages, such as "mail of shop" for the consumer `mail` of the machine
 * `shop`. `machine` is `undefined` if the servers run only that state machine, without Titan's
 * key-value store.
 */
export const describeConsumer = (machine: string | undefined, name: string): string =>
  visible(machine === undefined ? name : `${name} of ${machine}`)

/** Returns the arguments of `titan machine drop-consumer`. */
export const dropArguments = (machine: string | undefined, name: string): string =>
  visible((machine === undefined ? [name] : [machine, name]).map(shellWord).join(" "))

const wordsFor = (machine: string | undefined, name: string): Readonly<Record<"consumer" | "names", string>> => ({
  consumer: describeConsumer(machine, name),
  names: dropArguments(machine, name)
})

const findingsOf = (id: string, machine: string | undefined, consumer: ConsumerStatus): ReadonlyArray<Finding> => {
  const { backlog, backlogBytes, backlogBytesMax, error = "", failures = 0, name } = consumer
  const words = wordsFor(machine, name)
  const share = backlogBytes / backlogBytesMax
  const findings: Array<Finding> = []
  if (failures >= problems.consumerFails.threshold) {
    findings.push(finding("consumerFails", [id], { ...words, value: failures, detail: ` (${visible(error)})` }))
  }
  if (failures === 0 && error !== "") {
    findings.push(finding("consumerHangs", [id], { ...words, detail: ` (${visible(error)})` }))
  }
  if (share > problems.consumerBehind.threshold) {
    findings.push(finding(share >= problems.consumerFull.threshold ? "consumerFull" : "consumerBehind", [id], {
      ...words,
      value: `${Math.floor(100 * share)} %`,
      detail: ` (${counted(backlog, "event")}, ${byteSize(backlogBytes)} of ${byteSize(backlogBytesMax)})`
    }))
  }
  return findings
}

/**
 * Finds the consumers that can't run. That includes a new consumer during an upgrade, if another
 * server's program already declares it and the leader's program does not.
 */
const waits = (answers: ClusterAnswers, { id, ownMachines = [] }: ServerStatus): ReadonlyArray<Finding> =>
  ownMachines.flatMap(({ consumers = [], machine, waitingConsumers = [] }) => {
    const isKnown = (name: string): boolean => [...consumers, ...waitingConsumers].some((one) => one.name === name)
    const elsewhere = currentStatuses(answers).flatMap((status) =>
      status.ownMachines?.find((one) => one.machine === machine)?.waitingConsumers?.map(({ name }) => name) ?? []
    )
    const lacked = [...new Set(elsewhere)].filter((name) => !isKnown(name))
      .map((name) => ({ name, reason: `the program of the leader ${id} doesn't have it yet: finish the deployment` }))
    const missing = consumers.filter(({ backlog, isMissing }) => isMissing === true && backlog > 0)
    return [
      ...[...waitingConsumers, ...lacked].flatMap(({ name, reason }) =>
        reason === undefined
          ? []
          : finding(consumers.some((one) => one.name === name) ? "consumerWaits" : "consumerNotBegun", [id], {
            ...wordsFor(machine, name),
            reason: visible(reason)
          })
      ),
      ...missing.map(({ backlog, name }) =>
        finding("consumerMissing", [id], { ...wordsFor(machine, name), value: counted(backlog, "event") })
      )
    ]
  })

export const troubledConsumers = (answers: ClusterAnswers): ReadonlyArray<Finding> => {
  const { id = "", ownMachines = [] } = latestStatus(answers) ?? {}
  return [
    ...ownMachines.flatMap(({ consumers = [], machine }) => consumers.flatMap((one) => findingsOf(id, machine, one))),
    ...answers.leader === undefined ? [] : waits(answers, answers.leader)
  ]
}
