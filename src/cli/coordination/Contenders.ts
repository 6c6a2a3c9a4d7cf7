/** Prints who holds a lock or leads, and who waits. */
import * as Effect from "effect/Effect"
import type { Contender, Standing } from "../../features/coordination/Contender.ts"
import { KeyValueClient, type RangeError } from "../../layers/kv/KeyValueClient.ts"
import * as Client from "../Client.ts"
import { usageError } from "../ExitCodes.ts"
import * as KeyFormatting from "../store/KeyFormatting.ts"
import * as StoreRequest from "../store/StoreRequest.ts"
import * as Table from "../text/Table.ts"
import type { Given } from "./LockFlags.ts"

const heading = ["STATE", "TOKEN", "KIND", "LABEL", "LEASE"]

const lockKind = ({ kind }: Contender): string => kind === "read" ? "shared" : "exclusive"

const row = (state: string, kindOf: typeof lockKind) => (one: Contender): ReadonlyArray<string> => [
  state,
  String(one.token),
  kindOf(one),
  KeyFormatting.text(one.label),
  String(one.lease)
]

const json = (kindOf: typeof lockKind) => (one: Contender) => ({
  token: one.token,
  kind: kindOf(one),
  label: one.label,
  key: one.key,
  lease: String(one.lease)
})

/** Prints the holders and then the waiters. `state` labels the holders: "holds" or "leads". */
export const print = Effect.fnUntraced(function*(
  flags: Client.Flags & Given,
  list: (name: string) => Effect.Effect<Standing, RangeError, KeyValueClient>,
  state: string,
  kindOf = lockKind
) {
  if (flags.command.length > 0) return yield* usageError("--list: expected no command")
  const { holders, waiters } = yield* StoreRequest.read(
    flags,
    (store) => Effect.provideService(list(flags.name), KeyValueClient, store)
  )
  yield* Client.print(
    flags,
    { holders: holders.map(json(kindOf)), waiters: waiters.map(json(kindOf)) },
    Table.format([heading, ...holders.map(row(state, kindOf)), ...waiters.map(row("waits", kindOf))])
  )
})
