/** Adds the commands of queues to the store, with the rights that they need. */
import { decoded } from "../../../layers/kv/full-path/Messages.ts"
import type { Extension } from "../../../layers/kv/machine/Extension.ts"
import type { KeyCheck } from "../../../layers/kv/rights/Decision.ts"
import { deliveryRequest, jobCommands } from "../model/JobCodecs.ts"
import { addedBy, grows, type JobCommand, levelOf } from "../model/JobCommands.ts"
import { keysOf } from "../model/QueueKeys.ts"
import { withoutPayload } from "../model/QueueRecords.ts"
import { maintainFlows } from "./FlowMaintenance.ts"
import { execute, findJob } from "./JobExecution.ts"
import { growthOfCommand, growthOfPut } from "./QueueGrowth.ts"
import { maintainQueues } from "./QueueMaintenance.ts"
import { WorkerConnections } from "./WorkerConnections.ts"

const checkCommand = (check: KeyCheck, { action, queue }: JobCommand): void => {
  const checkWrite = (name: string): void => check.prefix("write", keysOf(name).root)
  checkWrite(queue)
  switch (action._tag) {
    case "Add":
    case "Work":
    case "Keep":
    case "Log":
    case "Cancel":
    case "Restart":
    case "Bulk":
    case "Send":
    case "SendWithKey":
    case "Steps":
    case "Debounce":
      return
    case "Fire":
      return check.refuse()
    case "Flow":
      // Refuse `Follow` from a client. Only the leader proposes it, to update a flow's records.
      if (action.step._tag === "Follow") return check.refuse()
      for (const { parent, queue: name } of addedBy(action.step)) {
        checkWrite(name)
        if (parent !== undefined) checkWrite(parent.queue)
      }
      return
    default:
      return check.refuseOther(action)
  }
}

export const queues: Extension<JobCommand> = {
  commands: jobCommands,
  levelOf: ({ action }) => levelOf(action),
  execute,
  grows,
  findJob,
  withoutPayload,
  growthOf: (state, bytes) => growthOfCommand(state, decoded(jobCommands, bytes)),
  growthOfPut,
  checkCommand: (check, bytes) => {
    const command = decoded(jobCommands, bytes)
    return command === undefined ? check.refuse() : checkCommand(check, command)
  },
  checkSubscription: (check, bytes) => {
    const request = decoded(deliveryRequest, bytes)
    return request === undefined ? check.refuse() : check.prefix("write", keysOf(request.queue).root)
  },
  rootOf: (queue) => keysOf(queue).root,
  start: (store) => {
    const connections = new WorkerConnections(store)
    return {
      subscribe: (bytes) => {
        const request = decoded(deliveryRequest, bytes)
        return request && connections.subscribe(request.queue, request.worker)
      },
      whileLeading: (leader) => [maintainQueues(store, connections, leader), maintainFlows(store, leader)]
    }
  }
}
