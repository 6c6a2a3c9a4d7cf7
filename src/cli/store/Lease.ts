/** `titan lease`: grants, renews, ends and lists leases. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { encodeKey } from "../../layers/kv/client/KeyRange.ts"
import type { LeaseStatus } from "../../layers/kv/KeyValueClient.ts"
import { keyJson } from "../../server/api/store/KeyRanges.ts"
import { counted, duration } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { stopGracefully } from "../Signals.ts"
import * as Duration from "../text/Duration.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as StandardError from "../text/StandardError.ts"
import * as Table from "../text/Table.ts"
import * as KeyFormatting from "./KeyFormatting.ts"
import * as LeaseId from "./LeaseId.ts"
import * as StoreRequest from "./StoreRequest.ts"

const json = ({ id, remainingMs, ttlMs }: LeaseStatus) => ({
  lease: String(id),
  ttlMs,
  ...(remainingMs === undefined ? {} : { remainingMs })
})

const lease = Argument.String("LEASE").pipe(Argument.withDescription("Id of the lease, as titan lease grant prints it"))

const grant = Command.make("grant", {
  ttl: Argument.String("TTL").pipe(
    Argument.withDescription("How long the lease lasts without a renewal, such as 30s, 5min or 500ms")
  ),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const ttl = yield* Duration.parseMs("TTL", flags.ttl)
    const granted = yield* Client.write(flags, (store) => store.leases.grant({ ttl }))
    yield* Client.print(flags, json(granted), String(granted.id))
  })).pipe(
    Command.withDescription("Grant a lease and print its id. When it ends, all keys attached to it are deleted"),
    Command.withExamples([{
      command: "titan put workers/7 ready --lease $(titan lease grant 30s)",
      description: "Write a key that disappears after 30 seconds"
    }])
  )

/** Renews a lease whenever a third of its time to live has passed, until the lease ends. */
const keep = Effect.fnUntraced(function*(flags: Client.Flags, id: number) {
  yield* stopGracefully
  let isReachable = true
  const renew = StoreRequest.read(flags, (store) => store.leases.keepAlive(id))
  let { ttlMs } = yield* renew
  yield* Client.print(
    flags,
    { lease: String(id), ttlMs },
    `lease ${id} is kept alive until Ctrl-C; after that it lasts ${duration(ttlMs)}`
  )
  for (;;) {
    yield* Effect.sleep(isReachable ? ttlMs / 3 : Math.min(1000, ttlMs / 3))
    const renewed = yield* Effect.result(renew)
    if (renewed._tag === "Success") ttlMs = renewed.success.ttlMs
    else if (renewed.failure.tag === "LeaseNotFound") return yield* renewed.failure
    else if (isReachable) {
      yield* StandardError.warn(`${renewed.failure.message}. Trying again until the lease has ended`)
    }
    isReachable = renewed._tag === "Success"
  }
})

const keepAlive = Command.make("keep-alive", {
  lease,
  once: PlainFlag.boolean("once", "Renew the lease once, and print its time to live"),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const id = yield* LeaseId.parse("LEASE", flags.lease)
    if (!flags.once) return yield* keep(flags, id)
    const { ttlMs } = yield* StoreRequest.read(flags, (store) => store.leases.keepAlive(id))
    yield* Client.print(flags, { lease: String(id), ttlMs }, `lease ${id} lasts ${duration(ttlMs)}`)
  })).pipe(Command.withDescription("Renew a lease until Ctrl-C. Exit code 3: the lease has ended"))

const revoke = Command.make("revoke", { lease, ...Client.flags }, (flags) =>
  Effect.gen(function*() {
    const id = yield* LeaseId.parse("LEASE", flags.lease)
    const { deleted, revision } = yield* Client.write(flags, (store) => store.leases.revoke(id))
    yield* Client.print(flags, { revision, deleted }, `lease ${id} has ended; ${counted(deleted, "key")} deleted`)
  })).pipe(Command.withDescription("End a lease and delete its keys. Exit code 3: there is no such lease"))

const row = ({ id, remainingMs, ttlMs }: LeaseStatus): ReadonlyArray<string> => [
  String(id),
  duration(ttlMs),
  remainingMs === undefined ? "-" : duration(remainingMs)
]

const heading = ["LEASE", "TTL", "REMAINING"]

const one = Effect.fnUntraced(function*(flags: Client.Flags, id: number) {
  const { keys, ...status } = yield* StoreRequest.read(flags, (store) => store.leases.get(id))
  const named = keys.map((key) => ({ key: typeof key === "string" ? key : "", keyBytes: encodeKey(key) }))
  yield* Client.print(
    flags,
    { ...json(status), keys: named.map(({ keyBytes }) => keyJson(keyBytes)) },
    [Table.format([heading, row(status)]), ...named.map(KeyFormatting.key)].join("\n")
  )
})

const list = Command.make(
  "list",
  { lease: lease.pipe(Argument.optional), ...Client.flags },
  (flags) =>
    Effect.gen(function*() {
      if (Option.isSome(flags.lease)) return yield* one(flags, yield* LeaseId.parse("LEASE", flags.lease.value))
      const leases = yield* StoreRequest.read(flags, (store) => store.leases.list)
      yield* Client.print(flags, leases.map(json), Table.format([heading, ...leases.map(row)]))
    })
).pipe(Command.withDescription("List all leases, or one lease with its keys"))

export const command = Command.make("lease").pipe(
  Command.withDescription("Grant, renew, end and list leases, which delete their keys when they end"),
  Command.withSubcommands([grant, keepAlive, revoke, list])
)
