/**
 * Adapts a program's `Transport` for its node. It fills in defaults, and separates Raft's messages
 * from notes, which are short texts that nodes send each other for other purposes.
 */
import * as Effect from "effect/Effect"
import { constFalse, constUndefined, constVoid } from "effect/Function"
import type * as Scope from "effect/Scope"
import type { NodeId } from "../../domain/NodeId.ts"
import { bound } from "../composition/BoundService.ts"
import * as Eager from "../scheduling/Eager.ts"
import type { Inbound, InstallSnapshotResponse, PeerMessage, Transport } from "../Transport.ts"

type Service = Transport["Service"]

/** A message between nodes that is no part of Raft. It may be lost, repeated or late. */
export interface Note {
  /** The kind of the note. It must be one word, because a space separates it from `body`. */
  readonly topic: string
  readonly body: string
}

export type NodeInbound = Inbound | { readonly _tag: "Note"; readonly from: NodeId; readonly note: Note }

/**
 * The members of `Transport` that get no default, because the node behaves differently when one of
 * them is missing.
 */
type Abilities = { readonly [K in "isWaiting" | "moved" | "supportedLevels" | "supportedMachines"]: Service[K] }

export interface NodeTransport extends Required<Omit<Service, keyof Abilities | "inbound" | "sendsAs">>, Abilities {
  /**
   * Like `send`, but may send during the call, which saves the cost of a fiber on frequent paths.
   * It returns an `Exit` if it has finished, and otherwise an effect that the caller must run
   * exactly once. See `Eager.ts`.
   */
  readonly sendNow: Service["send"]
  readonly sendNote: (to: NodeId, note: Note) => Effect.Effect<void>
  readonly inbound: (deliver: (event: NodeInbound) => void) => Effect.Effect<void, never, Scope.Scope>
}

/**
 * Wraps a note in a message that every transport can carry. A new kind of message would break
 * earlier versions of Titan, and the codecs of users' transports. So the note travels in an
 * `InstallSnapshotResponse` for a snapshot that can't exist.
 */
export const carrierOf = ({ body, topic }: Note): InstallSnapshotResponse => ({
  _tag: "InstallSnapshotResponse",
  term: 1,
  last: { term: 1, index: 2 ** 48 - 1 },
  result: { _tag: "Expects", offset: 0 },
  note: `${topic} ${body}`
})

export const noteIn = (message: PeerMessage): Note | undefined => {
  if (message._tag !== "InstallSnapshotResponse" || typeof message.note !== "string") return undefined
  const [topic = ""] = message.note.split(" ", 1)
  // Treat an empty `note` as absent. A real snapshot response has no such field, but a program's
  // codec may decode the missing field as an empty string.
  return topic === "" ? undefined : { topic, body: message.note.slice(topic.length + 1) }
}

export const adapt = (given: Service): NodeTransport => {
  const transport = bound(given)
  const first = transport.send
  const firstNow = Eager.of(transport, "send")
  // Call or bind each method on `transport`, because even the methods of a plain object may use
  // `this`.
  return {
    send: (to, message) => transport.send(to, message),
    // Check at each call that `send` is still the original function, because a program may replace
    // it later, for example to inject a fault.
    sendNow: (to, message) => (transport.send === first ? firstNow : Eager.of(transport, "send"))(to, message),
    sendNote: (to, note) => transport.send(to, carrierOf(note)),
    inbound: (deliver) =>
      transport.inbound((event) => {
        if (event._tag !== "Received" || event.message._tag !== "InstallSnapshotResponse") return deliver(event)
        const note = noteIn(event.message)
        deliver(note === undefined ? event : { _tag: "Note", from: event.from, note })
      }),
    reconfigure: (...configurations) => transport.reconfigure(...configurations),
    contacts: transport.contacts,
    configure: transport.configure?.bind(transport) ?? constVoid,
    useGrace: transport.useGrace?.bind(transport) ?? constVoid,
    useLevels: transport.useLevels?.bind(transport) ?? constVoid,
    refuseDisk: transport.refuseDisk?.bind(transport) ?? (() => Effect.void),
    useView: transport.useView?.bind(transport) ?? constVoid,
    refusedPeers: transport.refusedPeers?.bind(transport) ?? (() => []),
    removedBy: transport.removedBy?.bind(transport) ?? constUndefined,
    isNew: transport.isNew?.bind(transport) ?? constFalse,
    isWaiting: transport.isWaiting?.bind(transport),
    traffic: transport.traffic?.bind(transport) ?? (() => []),
    moved: transport.moved?.bind(transport),
    supportedLevels: transport.supportedLevels?.bind(transport),
    supportedMachines: transport.supportedMachines?.bind(transport)
  }
}
