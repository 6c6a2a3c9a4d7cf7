/**
 * Records the events of a `TestCluster`, and writes them as an HTML picture when its scope closes.
 * A failed test can't be run again just to record it, so every test is recorded, but only its last
 * events are kept.
 */
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { NodeId } from "../../domain/NodeId.ts"
import type * as TransportMemory from "../../layers/peer/TransportMemory.ts"
import { passingAll } from "../../services/composition/Marks.ts"
import { stripAddressed } from "../../services/machine/encoding/Envelope.ts"
import type * as RaftClient from "../../services/RaftClient.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import { EntryTexts } from "../picture/EntryTexts.ts"
import * as PictureFile from "../picture/PictureFile.ts"
import { type Limits, Recorder } from "../picture/Recorder.ts"
import type { RecordedCall } from "../picture/Recording.ts"
import * as RunRecording from "../picture/RunRecording.ts"
import type { Violation } from "../rules/Violation.ts"
import { cut } from "../Values.ts"
import type { Options } from "./ClusterOptions.ts"

/**
 * The recording limits of a test without the option `picture`. Such a test gets a picture only if a
 * check finds a violation. An idle cluster of three servers records about 100 happenings a second,
 * and each command adds about 30.
 */
const always: Limits = { happenings: 2000, states: 100, snapshotBytes: 32 << 20 }

/** The recording limits of a test that sets the option `picture`. */
const wanted: Limits = { happenings: 400_000, states: 10_000, snapshotBytes: 512 << 20 }

/** The start of the text that describes a network partition in the picture. */
const split = "the network is split:"

/**
 * The number of recent client requests that are always kept for the picture. The list may grow to
 * twice this size.
 */
const callsMax = 2000

type Client = RaftClient.RaftClient["Service"]

interface Call {
  readonly fromMs: number
  /** The command, or nothing for a read. */
  readonly command: Uint8Array | undefined
  toMs?: number
  exit?: Exit.Exit<unknown, { readonly outcome: string; readonly message: string }>
}

const outcomeOf = ({ exit }: Call): Pick<RecordedCall, "outcome" | "result"> => {
  if (exit === undefined) return { outcome: "Open", result: null }
  if (Exit.isSuccess(exit)) return { outcome: "Done", result: "done" }
  const [error] = exit.cause.reasons.flatMap((reason) => reason._tag === "Fail" ? [reason.error] : [])
  if (error === undefined) return { outcome: "Unknown", result: "the client gave up" }
  return { outcome: error.outcome === "not-applied" ? "NotApplied" : "Unknown", result: cut(error.message) }
}

const failureOf = (cause: Cause.Cause<unknown>): string =>
  Cause.prettyErrors(cause).map(({ message }) => message).join("; ")

export class ClusterPicture {
  readonly recorder: Recorder
  readonly #options: Options
  #calls: Array<Call> = []

  constructor(options: Options, clock: Clock.Clock) {
    const startMs = monotonicMs(clock)
    this.recorder = new Recorder(() => monotonicMs(clock) - startMs, options.picture === undefined ? always : wanted)
    this.#options = options
  }

  /** Records the requests of a client. */
  client(client: Client): Client {
    const recorded = <A, E extends { readonly outcome: string; readonly message: string }>(
      command: Uint8Array | undefined,
      request: Effect.Effect<A, E>
    ): Effect.Effect<A, E> =>
      Effect.suspend(() => {
        const call: Call = { fromMs: this.recorder.nowMs(), command }
        this.#calls.push(call)
        if (this.#calls.length >= 2 * callsMax) this.#calls = this.#calls.slice(-callsMax)
        return Effect.onExitPrimitive(request, (exit): undefined => {
          call.toMs = this.recorder.nowMs()
          call.exit = exit
        })
      })
    return passingAll<Client>({
      ...client,
      propose: (command) => recorded(command, client.propose(command)),
      read: (query, options) => recorded(undefined, client.read(query, options))
    })
  }

  /** Wraps `network` so that the picture shows when links are cut, slowed and healed. */
  network(network: TransportMemory.Network): TransportMemory.Network {
    const open = new Map<string, ReadonlyArray<NodeId>>()
    const fault = (kind: string, text: string, nodes: ReadonlyArray<NodeId>): void => {
      if (open.has(text)) return
      open.set(text, nodes)
      this.recorder.saw({ _tag: "FaultBegins", kind, text, nodes })
    }
    const end = (isEnding: (text: string) => boolean): void => {
      for (const [text, nodes] of [...open].filter(([text]) => isEnding(text))) {
        open.delete(text)
        this.recorder.saw({ _tag: "FaultEnds", kind: "", text, nodes })
      }
    }
    return {
      ...network,
      cut: (from, to) => {
        network.cut(from, to)
        fault("CutOneWay", `nothing from ${from} reaches ${to}`, [from, to])
      },
      slow: (from, to, byMs) => {
        network.slow(from, to, byMs)
        fault("SlowLink", `messages from ${from} to ${to} take ${byMs} ms longer`, [from, to])
      },
      isolate: (id) => {
        network.isolate(id)
        fault("Isolate", `${id} is isolated`, [id])
      },
      partition: (groups) => {
        network.partition(groups)
        end((text) => text.startsWith(split))
        const named = new Set(groups.flat())
        const others = this.recorder.ids.filter((id) => !named.has(id))
        const all = [...groups, others].filter((group) => group.length > 0)
        if (all.length > 1) {
          fault(
            "Partition",
            `${split} ${all.map((group) => group.join(" ")).join(" | ")}`,
            all.flat()
          )
        }
      },
      heal: () => {
        network.heal()
        end(() => true)
      }
    }
  }

  #recordedCalls(): ReadonlyArray<RecordedCall> {
    const texts = new EntryTexts(this.recorder.inspection)
    return this.#calls.map((call) => {
      const { command, fromMs, toMs } = call
      const { keys, text } = command === undefined ? { keys: [], text: "read" } : texts.command(stripAddressed(command))
      return { client: "client", fromMs, toMs: toMs ?? null, text, keys, ...outcomeOf(call) }
    })
  }

  /**
   * Writes the picture if the test set the option `picture`, or if there is a violation. The
   * violation's message then names the file.
   */
  finish(violation: Violation | undefined, exit: Exit.Exit<unknown, unknown>): void {
    const { picture, seed } = this.#options
    if (violation === undefined && picture === undefined) return
    const saved = PictureFile.save(() =>
      RunRecording.make(this.recorder, {
        title: violation === undefined
          ? `a test cluster${Exit.isFailure(exit) ? `, whose test failed: ${cut(failureOf(exit.cause), 200)}` : ""}`
          : `a test cluster breaks: ${violation.property}`,
        violation: violation === undefined ? undefined : { property: violation.property, detail: violation.message },
        replay: null,
        calls: this.#recordedCalls()
      }), { file: picture, name: `cluster-seed-${seed}` })
    if (violation === undefined) return
    violation.message += `\n${saved}`
    // If the test has already failed, print the violation too. A test runner shows only the first
    // error, which may be a mere symptom, such as a timeout at a node that the violation stopped.
    if (Exit.isFailure(exit) && Cause.hasFails(exit.cause)) {
      process.stderr.write(`The test failed after its cluster had broken a rule: ${violation.message}\n`)
    }
  }
}
