/** `titan elect`: runs a command on one of several machines, and on another if that one dies. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import { standingOf } from "../../features/coordination/Contender.ts"
import * as Election from "../../features/coordination/Election.ts"
import type { Held } from "../../features/coordination/Lock.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import * as Client from "../Client.ts"
import { Stopping } from "../Signals.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as SignalRelay from "./child/SignalRelay.ts"
import * as Contenders from "./Contenders.ts"
import * as LockFlags from "./LockFlags.ts"
import * as RunWhileHeld from "./RunWhileHeld.ts"

interface Flags extends Client.Flags, LockFlags.Given {
  readonly list: boolean
}

const elect = Effect.fnUntraced(function*(flags: Flags) {
  if (flags.list) {
    return yield* Contenders.print(
      flags,
      (name) => Effect.flatMap(KeyValueClient, (store) => standingOf(store, "elections", name)),
      "leads"
    )
  }
  const command = yield* LockFlags.readCommand("elect", flags)
  // Exit with 0 after a signal, whether this program leads or waits, so that a service manager
  // doesn't take the stop for a failure.
  const stopping = yield* Stopping
  stopping.exitCode = 0
  const lead = (term: Held) =>
    RunWhileHeld.run(command, term).pipe(
      Effect.map(({ exitCode }) => SignalRelay.hasCaused(exitCode) ? 0 : exitCode),
      Effect.tap(RunWhileHeld.keepExitCode),
      Effect.onInterrupt(() => SignalRelay.stopIfAsked)
    )
  yield* RunWhileHeld.withStore(flags, Election.whileElected(flags.name, lead, LockFlags.ofLock(flags, command)))
})

export const command = Command.make("elect", {
  name: Argument.String("NAME").pipe(Argument.withDescription("Name of the election, any text")),
  command: LockFlags.command,
  list: PlainFlag.boolean("list", "Print who leads and who waits, instead of running a command"),
  ...LockFlags.flags,
  ...Client.flags
}, elect).pipe(
  Command.withDescription(
    "Run a command on one of the machines that call this with the same name. If the machine dies or loses its connection, another one runs the command. Ends " +
      `when the command ends by itself. ${LockFlags.exitCodes}`
  ),
  Command.withExamples([{
    command: "titan elect scheduler -- ./scheduler",
    description: "Run the scheduler on one machine at a time"
  }])
)
