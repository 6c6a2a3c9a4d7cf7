/** `titan machine`: commands for users' state machines. */
import * as Command from "effect/cli/Command"
import * as DropConsumer from "./DropConsumer.ts"

export const command = Command.make("machine").pipe(
  Command.withDescription("Look after your own state machines"),
  Command.withSubcommands([DropConsumer.command])
)
