/**
 * Runs an application with a version of Titan. The variable `APPLICATION` has its name, and
 * `VERSION` the version as JSON.
 *
 * `serve` takes some flags of `titan serve`. `store URL…` stores a first batch at once, a second
 * one at SIGUSR2, and sends the tail at SIGHUP.
 */
import assert from "node:assert/strict"
import { once } from "node:events"
import { parseArgs } from "node:util"
import type { Version } from "../releases.ts"
import type { Application } from "./Application.ts"

const { APPLICATION = "", VERSION = "" } = process.env
const version: Version = JSON.parse(VERSION)
const { application }: { readonly application: Application<unknown> } = await import(`./${APPLICATION}.ts`)

const { positionals: [command, ...endpoints], values } = parseArgs({
  allowPositionals: true,
  options: {
    "id": { type: "string", default: "" },
    "data-dir": { type: "string", default: "" },
    "peer": { type: "string", multiple: true, default: [] },
    "election-timeout-ms": { type: "string", default: "150-300" },
    "log-tail-entries": { type: "string" },
    "archive": { type: "string" },
    "hold-upgrades": { type: "boolean" }
  }
})

const serve = (): Promise<unknown> => {
  const [electionTimeoutMsMin, electionTimeoutMsMax] = values["election-timeout-ms"].split("-").map(Number)
  assert.ok(electionTimeoutMsMin && electionTimeoutMsMax)
  // The log keeps its default tail, so that a member that was down gets the old entries themselves.
  const settings = { electionTimeoutMsMin, electionTimeoutMsMax, ...(version.level >= 5 && { compareIntervalMs: 200 }) }
  return application.serve(version, {
    id: values.id,
    peers: Object.fromEntries(values.peer.map((peer) => peer.split("="))),
    directory: values["data-dir"],
    settings,
    ...(values.archive !== undefined && { archive: values.archive }),
    ...(values["hold-upgrades"] && { holdUpgrades: true })
  })
}

const store = async (): Promise<void> => {
  // Listeners of signals don't keep a process alive.
  setInterval(() => {}, 60_000)
  const secondIsDue = once(process, "SIGUSR2")
  const tailIsDue = once(process, "SIGHUP")
  const writer = await application.connect(version, endpoints)
  process.stdout.write(`stored first ${JSON.stringify(await writer.store("first"))}\n`)
  await secondIsDue
  process.stdout.write(`stored second ${JSON.stringify(await writer.store("second"))}\n`)
  await tailIsDue
  await writer.sendTail()
}

await (command === "serve" ? serve() : store())
