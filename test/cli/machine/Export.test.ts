/**
 * Exports from a real server, from its backup and from its archive.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { readdirSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import { connect } from "../../../src/promise.ts"
import { single } from "../../server/singleServer.ts"
import * as Titan from "../titan.ts"
import { Ledger } from "./exportedMachines.ts"

const admin = Tokens.create("operator", "admin")
const writer = Tokens.create("writer", "write")
const program = join(import.meta.dirname, "exportedMachines.ts")

/** Starts a server, and waits for the first snapshot in its archive. */
const start = Effect.fnUntraced(function*(kind: "typed" | "plain" | "alone" | "secret") {
  const server = yield* single
  const folder = yield* Titan.directory
  const temporary = yield* Titan.directory
  const tokens = join(folder, "tokens")
  const archive = join(folder, "archive")
  writeFileSync(tokens, `${admin.line}\n${writer.line}\n`, { mode: 0o600 })
  const options = JSON.stringify({ ...server, tokens, token: writer.token, archive })
  yield* Titan.start([kind, options], { program: join(import.meta.dirname, "exportedServer.ts") })
  const env = { TITAN_ENDPOINTS: server.peers.n1, TITAN_TOKEN: admin.token, TITAN_TIMEOUT_MS: "30000" }
  const until = <A>(ask: Effect.Effect<A>, isDone: (answer: A) => boolean) =>
    Effect.repeat(ask, { until: isDone, schedule: Schedule.spaced(200), times: 200 })
  const here = (...args: Array<string>) => until(Titan.runHere(args, env), ({ code }) => code === 0)
  yield* here("snapshot", "status", archive)
  const run = (args: ReadonlyArray<string>, { token } = admin) =>
    Titan.run(["machine", "export", ...args], { env: { ...env, TITAN_TOKEN: token, TMPDIR: temporary } })
  /** Waits until the archive has a revision. */
  const archived = (revision: number) =>
    until(
      Titan.runHere(["snapshot", "status", archive]),
      ({ stdout }) => Number([...stdout.matchAll(/revisions \d+ to (\d+)/g)].at(-1)?.[1]) >= revision
    )
  /** Exports the archive's end with the program, once it has the state's checksum. */
  const replayed = (machine: string) =>
    until(run([machine, "--from", archive, "--program", program]), ({ stderr }) => !stderr.includes("nothing confirms"))
  return { archive, archived, folder, here, replayed, run, temporary, url: server.peers.n1 }
})

/** Returns the rows and the revision of a complete export. */
const parsed = ({ code, stderr, stdout }: Titan.Ended) => {
  assert.strictEqual(code, 0, stderr)
  const rows = stdout.trimEnd().split("\n").map((line) => JSON.parse(line))
  const end = rows.pop()
  assert.deepInclude(end, { complete: true, version: 1, lines: rows.length })
  assert.match(stderr, /^exported \w+ at revision \d+: \d+ lines?$/m)
  return { rows, revision: Number(end.revision) }
}

const assertRefused = ({ code, stderr, stdout }: Titan.Ended, expected: number, message: RegExp): void => {
  assert.match(stderr, message)
  assert.deepStrictEqual([code, stdout], [expected, ""])
}

const ada = { path: "accounts", key: "ada", value: "5" }

it.live("a cluster, its backup and its archive give the same lines, or none", () =>
  Effect.gen(function*() {
    const { archive, archived, folder, here, run, temporary } = yield* start("typed")
    yield* here("machine", "call", "ledger", "Book", `{"account":"ada"}`)
    const at = new Date().toISOString()
    const backup = join(folder, "backup")
    yield* here("snapshot", "save", backup)
    yield* here("machine", "call", "ledger", "Book", `{"account":"bob"}`)
    const present = parsed(yield* run(["ledger"]))
    assert.deepStrictEqual(present.rows, [ada, { ...ada, key: "bob" }])
    assert.isEmpty(readdirSync(temporary).filter((name) => name.startsWith("titan-export")))
    assert.deepStrictEqual(parsed(yield* run(["ledger", "--from", backup])).rows, [ada])

    yield* archived(present.revision)
    const then = ["ledger", "--from", archive, "--at", at]
    assertRefused(yield* run(then), 2, /has changed since .* Add --program/)
    yield* here("snapshot", "upload")
    assert.deepStrictEqual(parsed(yield* run([...then, "--program", program])).rows, [ada])
    // A write to the store after the snapshot doesn't change the machine.
    const { revision } = JSON.parse((yield* here("put", "a", "1", "--json")).stdout)
    yield* archived(revision)
    assert.deepStrictEqual(parsed(yield* run(["ledger", "--from", archive])).rows, present.rows)

    const drop = JSON.parse((yield* here("machine", "drop", "ledger", "--yes", "--json")).stdout)
    yield* archived(drop.revision)
    const dropped = ["ledger", "--from", archive, "--at-revision", String(drop.revision)]
    assertRefused(yield* run(dropped), 3, /no machine ledger .* it had none/)

    assertRefused(yield* run(["leger", "--from", backup]), 3, /no machine leger .* it had ledger/)
    assertRefused(yield* run(["ledger", "--at", at]), 2, /--at needs an archive/)
    const bytes = readFileSync(backup)
    writeFileSync(backup, bytes.fill(0x55, bytes.length - 40, bytes.length - 30))
    assertRefused(yield* run(["ledger", "--from", backup]), 1, /damaged/)
  }), { tags: "long/cli" })

it.live("the export of a cluster needs the role admin, and prints Redacted values only on request", () =>
  Effect.gen(function*() {
    const { here, run } = yield* start("secret")
    yield* here("machine", "call", "safe", "Touch")
    assertRefused(yield* run(["safe", "--with-secrets"], writer), 1, /admin/)
    assertRefused(yield* run(["safe"]), 2, /has Redacted values.* add --with-secrets/)
    assert.deepStrictEqual(parsed(yield* run(["safe", "--with-secrets"])).rows, [{ path: "", value: "hunter2" }])
  }))

it.live(
  "a plain machine is exported from the cluster, and from the archive with its module",
  () =>
    Effect.gen(function*() {
      const { archive, archived, replayed, run, url } = yield* start("plain")
      yield* Effect.promise(async () => {
        await using titan = connect({ endpoints: [url], token: writer.token })
        await titan.machine("visits").propose(null)
      })
      const { revision, rows } = parsed(yield* run(["visits"]))
      assert.deepStrictEqual(rows, [{ path: "count", value: 1 }])
      yield* archived(revision)
      assert.deepStrictEqual(parsed(yield* replayed("visits")).rows, rows)
      assertRefused(yield* run(["other", "--from", archive, "--program", program]), 2, /exports no machine other/)
    }),
  { tags: "long/cli" }
)

it.live("a machine that runs without the store is exported too", () =>
  Effect.gen(function*() {
    const { archive, archived, replayed, run, url } = yield* start("alone")
    yield* Effect.flatMap(Ledger.client, (ledger) => ledger.Book({ account: "ada" })).pipe(
      Effect.provide(Layer.provide(
        Ledger.layerClient({ alone: true }),
        RaftClientHttp.layer({ endpoints: [url], token: writer.token })
      ))
    )
    const { revision, rows } = parsed(yield* run(["ledger"]))
    assert.deepStrictEqual(rows, [ada])
    yield* archived(revision)
    assertRefused(yield* run(["ledger", "--from", archive]), 2, /Add --program/)
    assert.deepStrictEqual(parsed(yield* replayed("ledger")).rows, rows)
  }), { tags: "long/cli" })

it.live("a program that starts a server is refused before it makes a directory", () =>
  Effect.gen(function*() {
    const folder = yield* Titan.directory
    const module = join(import.meta.dirname, "exportedMain.ts")
    const env = { TITAN_ID: "n1", TITAN_PEERS: `n1=${(yield* single).peers.n1}`, TITAN_DIRECTORY: join(folder, "data") }
    const ended = yield* Titan.run(["machine", "export", "ledger", "--from", folder, "--program", module], { env })
    assertRefused(ended, 2, /it starts a server/)
    assert.isEmpty(readdirSync(folder))
  }))

it.live("the snapshot of a restored directory that has not run is refused", () =>
  Effect.gen(function*() {
    const snapshot = join(import.meta.dirname, "../../fixtures/replay-5/004108072012296-125337891.snapshot")
    assertRefused(yield* Titan.runHere(["machine", "export", "ledger", "--from", snapshot]), 1, /has not run since/)
  }))

it.live("a snapshot of a release that didn't mark Redacted values is exported only on request", () =>
  Effect.gen(function*() {
    const snapshot = join(import.meta.dirname, "../../fixtures/ordered-named-1/004111681191945-125478552.snapshot")
    const args = ["machine", "export", "waiting", "--from", snapshot]
    assertRefused(yield* Titan.runHere(args), 2, /before Titan 0.8.0 .* --with-secrets/)
    assert.lengthOf(parsed(yield* Titan.run([...args, "--with-secrets"])).rows, 3)
  }))
