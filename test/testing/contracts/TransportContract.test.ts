/** The contract must notice typical mistakes, and name them. */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Configuration, TransportMemory } from "titan-raft"
import { TransportContract } from "titan-raft/testing"
import { type PeerMessage, Transport } from "titan-raft/Transport"

type Service = Transport["Service"]

/** Replaces members of a correct transport. */
type Mistake = (transport: Service, id: string) => Partial<Service>

const sending = (change: (message: PeerMessage) => PeerMessage): Mistake => ({ send }) => ({
  send: (to, message) => send(to, change(message))
})

const late = "no result after 50ms"

const mistakes: ReadonlyArray<readonly [title: string, check: string, finding: string, mistake: Mistake]> = [
  [
    "drops the note",
    "the field note",
    "message.note: expected 'contract",
    sending((message) =>
      message._tag === "InstallSnapshotResponse"
        ? { _tag: message._tag, term: message.term, last: message.last, result: message.result }
        : message
    )
  ],
  [
    "sends JSON",
    "every kind",
    "payload.bytes: expected Uint8Array",
    sending((message) => JSON.parse(JSON.stringify(message)))
  ],
  [
    "keeps 32 bits of a term",
    "every kind",
    "term: expected 281474976710655",
    sending((message) => ({ ...message, term: message.term >>> 0 }))
  ],
  [
    "transfers the bytes of the log",
    "keeps its bytes",
    "send has transferred bytes",
    sending((message) => {
      const entries = "entries" in message ? message.entries : []
      const transfer = entries.flatMap(({ payload }) => "bytes" in payload ? [payload.bytes.buffer as ArrayBuffer] : [])
      return structuredClone(message, { transfer })
    })
  ],
  ["reuses a buffer", "share buffers", "message.bytes[0]: expected 0, but found 11", (transport, id) => {
    const bytes = new Uint8Array(256 << 10)
    return sending((message) => {
      if (message._tag !== "InstallSnapshot") return message
      bytes.set(message.bytes)
      return { ...message, bytes }
    })(transport, id)
  }],
  ["names the receiver as the sender", "every kind", "from: expected 'n1', but found 'n2'", ({ inbound }, from) => ({
    inbound: (deliver) => inbound((event) => deliver(event._tag === "Received" ? { ...event, from } : event))
  })],
  ["broadcasts", "only the addressed", "the events of n3[0]: expected nothing", ({ send }) => ({
    send: (_, message) => Effect.forEach(["n3", "n2", "n1"], (to) => send(to, message), { discard: true })
  })],
  ["answers only members", "outside its configuration", late, ({ send }) => {
    let members: ReadonlyArray<string> = []
    return {
      reconfigure: ({ voters }) => Effect.sync(() => void (members = voters)),
      send: (to, message) => members.includes(to) ? send(to, message) : Effect.void
    }
  }],
  ["has no contacts", "contacts tells", late, () => ({ contacts: Effect.succeed([]) })],
  ["has supportedLevels, but learns none", "feature levels", late, () => ({ supportedLevels: () => new Map() })]
]

for (const [title, check, finding, mistake] of mistakes) {
  it.effect(`the contract fails a transport that ${title}`, () =>
    Effect.gen(function*() {
      const create = Effect.sync((): TransportContract.Harness => {
        const network = TransportMemory.makeNetwork({ seed: 1 })
        return {
          start: Effect.fnUntraced(function*(id) {
            const transport = Context.get(yield* Layer.build(TransportMemory.layer({ network, id })), Transport)
            return { ...transport, ...mistake(transport, id) }
          }),
          configuration: (...voters) => Configuration.ofVoters(voters)
        }
      })
      const checks = TransportContract.checks(create, finding === late ? { timeout: 50 } : {})
      const { message } = yield* Effect.flip(checks.find(({ name }) => name.includes(check))?.run ?? Effect.void)
      assert.include(message, finding)
    }))
}
