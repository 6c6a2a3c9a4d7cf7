/** `titan machine`: commands for users' state machines. */
import * as Command from "effect/cli/Command"
import * as Call from "./Call.ts"
import * as Drop from "./Drop.ts"
import * as DropConsumer from "./DropConsumer.ts"
import * as Export from "./Export.ts"
import * as List from "./List.ts"

export const command = Command.make("machine").pipe(
  Command.withDescription("Call and look after your own state machines"),
  Command.withSubcommands([List.command, Call.command, Export.command, Drop.command, DropConsumer.command])
)
