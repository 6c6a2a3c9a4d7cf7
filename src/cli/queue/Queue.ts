/** `titan queue`: job queues for programs in any language. */
import * as Command from "effect/cli/Command"
import * as Add from "./Add.ts"
import * as Jobs from "./Jobs.ts"
import * as Removal from "./Removal.ts"
import * as Schedules from "./Schedules.ts"
import * as Watch from "./Watch.ts"
import * as Work from "./Work.ts"

export const command = Command.make("queue").pipe(
  Command.withDescription("Add jobs to queues, run commands for them, and look after those that have failed"),
  Command.withSubcommands([
    Add.command,
    Work.command,
    Jobs.list,
    Jobs.get,
    Schedules.list,
    Schedules.remove,
    Jobs.send,
    Jobs.retry,
    Jobs.retryStep,
    Jobs.restart,
    Jobs.remove,
    Jobs.cancel,
    Removal.drain,
    Removal.deleteQueue,
    Jobs.pause,
    Jobs.resume,
    Watch.command
  ])
)
