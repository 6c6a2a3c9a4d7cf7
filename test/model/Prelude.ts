/**
 * Prepares the state in which a search begins. Some situations lie so many steps behind a new
 * cluster that no search gets there. Their bounds have a prelude: scenes that the core plays in
 * one fixed order.
 */
import * as Configuration from "../../src/domain/Configuration.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import type { Bounds } from "./bound.ts"
import { type Code, codeOf, configurationOf, unknown } from "./Configurations.ts"
import { newDisk } from "./Disk.ts"
import * as Events from "./Events.ts"
import type { History } from "./History.ts"
import { idOf, numberOf } from "./numbering.ts"
import { Violation } from "./Properties.ts"
import { noLives, type Packet } from "./Server.ts"
import type { Tables } from "./Tables.ts"

/** An event of one server, and everything that follows from it. */
export interface Scene {
  readonly server: NodeId
  /** The event's number (`Events.ts`). */
  readonly event: number
  /** The servers that get no message during the scene. */
  readonly without?: ReadonlyArray<NodeId>
  /** Selects further messages that are lost. */
  readonly loses?: (packet: Packet) => boolean
  /** Selects the messages that still have a copy under way when the search begins. */
  readonly lingers?: (packet: Packet) => boolean
}

type Kind = "voter" | "learner" | "newcomer"

/** The initial kind of each server. */
export const kindsOf = ({ learners, newcomers, nodes }: Bounds): ReadonlyArray<Kind> =>
  Array.from(
    { length: nodes },
    (_, i) => i >= nodes - newcomers ? "newcomer" : i >= nodes - newcomers - learners ? "learner" : "voter"
  )

export const configurationAtFirst = (bounds: Bounds): Code => {
  const kinds = kindsOf(bounds)
  const of = (kind: Kind) => kinds.flatMap((one, i) => one === kind ? [idOf(i)] : [])
  return codeOf(Configuration.make({ voters: of("voter"), learners: of("learner") }))
}

/**
 * The leader is elected and heard once more, so that all servers know that its no-op is committed.
 */
const election: ReadonlyArray<Scene> = [{ server: "n1", event: Events.tick }, { server: "n1", event: Events.tick }]

/** Writes the first servers and their history to `state`. Returns the messages under way. */
export const prepare = (bounds: Bounds, tables: Tables, history: History, state: Int32Array): ReadonlyArray<number> => {
  state.fill(0, bounds.nodes)
  kindsOf(bounds).forEach((kind, node) => {
    const disk = newDisk(configurationOf(kind === "newcomer" ? unknown : configurationAtFirst(bounds)))
    const off = { id: idOf(node), state: undefined, disk, jobs: [], applied: 0, lives: noLives, hasReturned: false }
    state[node] = tables.transition(tables.server(off), Events.start).to
  })
  const scenes = bounds.begins === "led" ? [...election, ...bounds.prelude] : bounds.prelude
  return [...new Set(scenes.flatMap((scene) => play(scene, tables, history, state)))]
}

/** Returns the messages that linger. */
const play = (scene: Scene, tables: Tables, history: History, state: Int32Array): ReadonlyArray<number> => {
  const lingering: Array<number> = []
  const queue = [{ node: numberOf(scene.server), event: scene.event }]
  for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
    const before = state[next.node] ?? 0
    const { commits, finding, sent, to } = tables.transition(before, next.event)
    if (finding !== undefined) throw new Violation(finding.property, finding.detail)
    state[next.node] = to
    if (to !== before) history.saw(state, next.node, tables.factsOf(before), tables.factsOf(to), commits)
    for (const number of sent) {
      const { packet, to: node } = tables.packetOf(number)
      if (scene.lingers?.(packet) === true) lingering.push(number)
      const isLost = scene.without?.includes(packet.to) === true || scene.loses?.(packet) === true
      if (!isLost) queue.push({ node, event: Events.deliver(number, false) })
    }
    const { groupMax } = tables.factsOf(to)
    if (groupMax > 0) queue.unshift({ node: next.node, event: Events.flushFirst + groupMax })
  }
  return lingering
}
