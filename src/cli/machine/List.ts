/**
 * `titan machine list [MACHINE]`: lists the user-defined state machines, or the commands and
 * queries of one of them.
 */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import type * as Schema from "effect/Schema"
import { MachineDescription, MachineList, type ProcedureDescription } from "../../server/api/MachinesApi.ts"
import { visible } from "../../services/text/VisibleText.ts"
import { propertiesOf } from "../../support/Properties.ts"
import * as Client from "../Client.ts"
import * as Table from "../text/Table.ts"
import * as MachineRequests from "./MachineRequests.ts"

const machinesText = ({ machines }: typeof MachineList.Type): string =>
  machines.length === 0 ? "no machine of Machine.make runs here, or this token may read none" : Table.format([
    ["MACHINE", "VERSION", "COMMANDS", "QUERIES"],
    ...machines.map(({ commands, name, queries, version }) =>
      [name, String(version), commands.join(", "), queries.join(", ")].map(visible)
    )
  ])

const fieldsOf = ({ payload }: ProcedureDescription): string => {
  const { $defs, $ref } = propertiesOf(payload)
  const { properties, required } = propertiesOf(propertiesOf($defs)[String($ref).slice("#/$defs/".length)] ?? payload)
  const isRequired = (name: string): boolean => Array.isArray(required) && required.includes(name)
  return Object.keys(properties ?? {}).map((name) => isRequired(name) ? name : `${name}?`).join(", ") || "-"
}

const proceduresText = ({ procedures }: typeof MachineDescription.Type): string =>
  Table.format([
    ["PROCEDURE", "KIND", "ROLE", "KEY", "PAYLOAD"],
    ...procedures.map((one) => [one.name, one.kind, one.role, one.hasKey ? "yes" : "no", fieldsOf(one)].map(visible))
  ])

const show = Effect.fnUntraced(function*<A>(
  flags: Client.Flags,
  names: ReadonlyArray<string>,
  schema: Schema.Codec<A>,
  format: (answer: A) => string
) {
  const path = yield* MachineRequests.pathOf(...names)
  const answer = yield* MachineRequests.askAny(flags, (server) => MachineRequests.get(server, path, schema))
  yield* Client.print(flags, answer, format(answer))
})

export const command = Command.make("list", {
  machine: Argument.String("MACHINE").pipe(
    Argument.optional,
    Argument.withDescription("Show this machine's procedures; --json adds their JSON Schemas")
  ),
  ...Client.flags
}, (flags) =>
  flags.machine._tag === "None"
    ? show(flags, [], MachineList, machinesText)
    : show(flags, [flags.machine.value], MachineDescription, proceduresText)).pipe(
    Command.withDescription("List the machines with their commands and queries. Exit code 3: no such machine")
  )
