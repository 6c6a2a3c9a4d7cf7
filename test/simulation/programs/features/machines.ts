/**
 * Programs that append to two state machines beside the store, and then note the entry in a key.
 * A restored or recovered cluster may lose its latest changes, but all three must lose the same.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Stage } from "../../../../src/testing/programs/Stage.ts"

const List = StateMachine.make({
  command: Schema.String,
  result: Schema.Void,
  query: Schema.Void,
  answer: Schema.Array(Schema.String),
  state: Schema.Array(Schema.String),
  initial: [],
  apply: (all, entry) => ({ state: [...all, entry], result: undefined }),
  respond: (all) => all
})

const lists = { orders: List, ledger: List }

const start = (stage: Stage) => {
  let entries = 0
  /** The cluster that has acknowledged each entry, and the entries that it has also noted. */
  const appended = new Map<string, number>()
  const noted = new Set<string>()

  const append = Effect.fnUntraced(function*({ client, store }: Program, name: string) {
    const entry = `${name} ${++entries}`
    const cluster = stage.servers.clusters
    yield* List.on(client, name).propose(entry)
    if (cluster === stage.servers.clusters) appended.set(entry, cluster)
    yield* store.put(name, entry)
    if (cluster === stage.servers.clusters) noted.add(entry)
  })

  const check = Effect.fnUntraced(function*({ client, store }: Program, name: string) {
    const cluster = stage.servers.clusters
    const acknowledged = [...appended].flatMap(([entry, by]) => by === cluster && entry.startsWith(name) ? entry : [])
    const note = Option.map(yield* store.get(name), ({ value }) => new TextDecoder().decode(value))
    const wasNoted = Option.isSome(note) && noted.has(note.value)
    const list = yield* List.on(client, name).read()
    if (cluster !== stage.servers.clusters) return
    const wrong = list.find((entry, i) => !entry.startsWith(name) || list.indexOf(entry) !== i)
    if (wrong !== undefined) stage.fail("a machine has only its own commands, each once", `${name} has ${wrong}`)
    const lost = acknowledged.find((entry) => !list.includes(entry))
    if (lost !== undefined) stage.fail("a machine keeps its acknowledged commands", `${lost} is missing`)
    if (wasNoted && !list.includes(note.value)) {
      stage.fail("the store and the machines have the same past", `only the store has ${note.value}`)
    }
  })

  return {
    work: Effect.fnUntraced(function*(program: Program) {
      while (!stage.isOver) {
        const name = program.draws.pick(Object.keys(lists))
        yield* Effect.ignore(program.waitingFor(name, Effect.andThen(check(program, name), append(program, name))))
        yield* Effect.sleep(program.draws.between(50, program.draws.pick([500, 3000])))
      }
    }),
    // Both machines must be open, whichever cluster is the last one.
    end: (program: Program) =>
      Effect.forEach(Object.keys(lists), (name) => {
        const used = Effect.andThen(check(program, name), List.on(program.client, name).propose(`${name} ${++entries}`))
        return program.waitingFor(name, used)
      }, { discard: true })
  }
}

export const machines: Feature = { name: "machines", machines: lists, start }
