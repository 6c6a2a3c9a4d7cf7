/**
 * Runs the service of `examples/signups.ts` as three processes. Kills their leader while jobs run,
 * and then replaces all processes one after the other, as a deployment does.
 *
 * @module-tag long/faults
 */
import { assert, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { connect } from "../../src/promise.ts"
import { type Running, start } from "../cli/titan.ts"
import * as Pages from "../docs/Pages.ts"
import { portsFrom } from "../docs/Shell.ts"
import * as Workshop from "../docs/Workshop.ts"
import { freePorts, status } from "./LocalCluster.ts"

/** Has longer election timeouts than the example, because a busy machine causes pauses. */
const example = readFileSync(join(Pages.root, "examples/signups.ts"), "utf8").replace(
  "directory: ",
  "settings: { electionTimeoutMsMin: 500, electionTimeoutMsMax: 1000 },\n  directory: "
)

/** Returns how often the services have printed a line, for each address in it. */
const countsIn = (output: string, line: RegExp): Readonly<Record<string, number>> => {
  const counts: Record<string, number> = {}
  for (const [, address = ""] of output.matchAll(line)) counts[address] = (counts[address] ?? 0) + 1
  return counts
}

const once = (addresses: ReadonlyArray<string>) => Object.fromEntries(addresses.map((address) => [address, 1]))

layer(Workshop.layer, { excludeTestServices: true })("a service that is its own cluster", (it) => {
  it.effect(
    "completes every job when its leader is killed, and interrupts none during a deployment",
    () =>
      Effect.gen(function*() {
        const cwd = yield* (yield* Workshop.Workshop).home
        const ports = portsFrom(yield* freePorts(10))
        const program = join(cwd, "signups.ts")
        writeFileSync(program, ports.toFree(example))
        const urlOf = (port: string) => `http://127.0.0.1:${ports.toFree(port)}`

        const all: Array<Running> = []
        const boot = (i: number) =>
          Effect.tap(
            start([`web${i + 1}`, ports.toFree(`710${i + 4}`)], { cwd, program }),
            (one) => Effect.sync(() => all.push(one))
          )
        const services = yield* Effect.forEach([0, 1, 2], boot)
        yield* Effect.forEach(services, ({ printed }) => printed(/is ready/))

        const client = connect({ endpoints: ["7101", "7102", "7103"].map(urlOf) })
        yield* Effect.addFinalizer(() => Effect.promise(() => client.close()))
        const emails = client.queue("emails")
        const outputs = Effect.map(Effect.forEach(all, ({ printed }) => printed(/^/)), (texts) => texts.join(""))
        const signUp = (i: number, addresses: ReadonlyArray<string>) =>
          Effect.promise(() =>
            Promise.all(addresses.map(async (address) => {
              const response = await fetch(`${urlOf(`710${i + 4}`)}/${address}`, { method: "POST" })
              assert.strictEqual(response.status, 202, await response.text())
            }))
          )
        const addresses = (phase: string, count: number) =>
          Array.from({ length: count }, (_, i) => `${phase}-${i}@example.org`)
        const completed = Effect.promise(() => emails.counts()).pipe(
          Effect.repeat({
            schedule: Schedule.spaced(200),
            until: ({ delayed, running, waiting }) => delayed + running + waiting === 0
          }),
          Effect.map(({ failed }) => assert.strictEqual(failed, 0))
        )

        const first = addresses("killed", 30)
        yield* signUp(0, first)
        const { leader } = yield* Effect.repeat(status(urlOf("7101")), {
          schedule: Schedule.spaced(25),
          until: (one) => one.leader !== null
        })
        const led = Number(leader?.id.slice(-1)) - 1
        const victim = services[led] ?? (yield* Effect.die("no server leads"))
        yield* victim.printed(/sends an email/)
        victim.process.kill("SIGKILL")
        const { stdout } = yield* victim.ended
        yield* completed
        const sent = countsIn(yield* outputs, /has sent the email to (.*)/g)
        assert.sameMembers(Object.keys(sent), first)
        // Only jobs of the killed process may run again.
        const begun = new Set(first.filter((address) => stdout.includes(`sends an email to ${address}`)))
        assert.deepInclude(sent, once(first.filter((address) => !begun.has(address))))
        services[led] = yield* boot(led)
        yield* services[led].printed(/is ready/)

        const deployed = [0, 1, 2].map((i) => addresses(`deployed-${i}`, 20))
        for (const [i, ones] of deployed.entries()) {
          const old = services[i] ?? (yield* Effect.die("no service"))
          yield* signUp(i, ones)
          yield* old.printed(new RegExp(`sends an email to deployed-${i}`))
          old.process.kill("SIGTERM")
          assert.deepInclude(yield* old.ended, { code: 0 })
          services[i] = yield* boot(i)
          yield* services[i].printed(/is ready/)
        }
        yield* completed
        const output = yield* outputs
        for (const line of [/sends an email to (deployed.*)/g, /has sent the email to (deployed.*)/g]) {
          assert.deepStrictEqual(countsIn(output, line), once(deployed.flat()))
        }
      }),
    180_000
  )
})
