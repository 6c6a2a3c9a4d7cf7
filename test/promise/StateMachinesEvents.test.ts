import { assert, expect, it } from "@effect/vitest"
import { type CommandContext, serveInMemory } from "../../src/promise.ts"

type Command = "start" | "ring" | "stop" | "fail" | "loop" | "date"

const alarm = {
  initial: { rings: { count: 0 } },
  usesTime: true,
  usesEvents: true,
  apply({ rings }: { rings: { count: number } }, command: Command, at: CommandContext<Command, { count: number }>) {
    at.emit(rings)
    if (command === "ring") rings.count++
    if (command === "stop") at.cancelTimer("__proto__")
    else at.setTimer("__proto__", at.timeMs + 60_000, "ring")
    if (command === "fail") throw new Error("refused")
    if (command === "loop") at.emit(Object.assign(rings, { rings }))
    if (command === "date") at.emit(new Date(0) as never)
  },
  query: ({ rings }: { rings: { count: number } }) => rings.count
}

it("a plain machine has timers, events and watches, except in commands that fail", async () => {
  await using titan = await serveInMemory({ machines: { alarm } })
  const machine = titan.machine<typeof alarm>("alarm")
  const emitted = titan.machine<typeof alarm>("alarm").events()
  await machine.propose("start")
  const answers = machine.watch()
  assert.strictEqual((await answers.next()).value, 0)
  await titan.clock.advance(150_000)
  await machine.propose("stop")
  await expect(machine.propose("fail")).rejects.toThrow("refused")
  await expect(machine.propose("loop")).rejects.toThrow("at most 200 levels")
  await expect(machine.propose("date")).rejects.toThrow("Date")
  await titan.clock.advance(600_000)
  await machine.propose("ring")
  await machine.propose("stop")
  const counts: Array<number> = []
  for await (const { events } of emitted) if (counts.push(...events.map(({ count }) => count)) >= 6) break
  assert.deepStrictEqual(counts, [0, 0, 1, 2, 2, 3])
  for await (const count of answers) if (count === 3) break
  const { answer, position } = await machine.readWithPosition()
  await machine.propose("ring")
  assert.deepStrictEqual(
    [answer, (await machine.events({ after: position }).next()).value?.events],
    [3, [{
      count: 3
    }]]
  )
  await expect(machine.watch(undefined, { after: 3 } as never).next()).rejects.toThrow("after")
})

it("a plain machine can return its third argument, but must declare events", async () => {
  const uses = [
    (at: CommandContext) => at,
    (at: CommandContext) => at.emit(1)
  ]
  const apply = (_: object, use: number, at: CommandContext) => uses[use]?.(at)
  await using titan = await serveInMemory({ machines: { plain: { initial: {}, apply } } })
  const { propose } = titan.machine("plain")
  assert.hasAllKeys(await propose(0), ["index", "timeMs"])
  await expect(propose(1)).rejects.toThrow("events need usesEvents")
})

it("timers of the same time fire in the order in which they were set last", async () => {
  const apply = (fired: Array<string>, command: string | Array<string>, at: CommandContext) => {
    if (typeof command === "string") fired.push(command)
    else for (const name of command) at.setTimer(name, at.timeMs + 100, name)
  }
  const plain = { initial: [], usesTime: true, apply, query: (fired: Array<string>) => fired }
  await using titan = await serveInMemory({ machines: { plain } })
  await titan.machine("plain").propose(["a", "b", "20", "3", "a"])
  await titan.clock.advance(1000)
  assert.deepStrictEqual(await titan.machine("plain").read(), ["b", "20", "3", "a"])
  await expect(titan.machine("plain").events().next()).rejects.toThrow(/^no server offers .*usesEvents/)
})
