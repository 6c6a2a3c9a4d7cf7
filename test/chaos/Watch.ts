/**
 * Watches the processes of a run: the leader of each term, exits and their reasons, and log lines
 * that no fault explains.
 */
import type { Recording } from "./Recording.ts"
import type { Ended, Line, Process } from "./Server.ts"
import type { Timeline } from "./Timeline.ts"

/** Output of a server that stops because its disk failed. */
const storageFailure = /ENOSPC|EIO|disk is full|injected disk fault|cannot be (?:written|synced)|StorageError/

/** The errors that the faulty disk injects. An exit must name one, because a full disk passes. */
const injected = /ENOSPC|EIO/

/** Errors that follow a failed disk, but don't name it. */
const consequences = /the node has stopped|no room for a snapshot/

/**
 * Output of a server that exits because its id has had another disk. An empty server inside a
 * program also exits if the cluster began with another list, whereas `titan serve` waits.
 */
const refusedDisk = /with another disk|is already a voter of this cluster, but|an existing cluster, .* takes no part: /

/** Output that always shows a defect. */
const defects = /\bdefect\b|unhandled|uncaught|(?:Type|Range|Reference|Assertion)Error|FATAL ERROR|Invariant/i

export class Watch {
  /** The leader of each term. */
  readonly leaders = new Map<number, string>()
  readonly #recording: Recording
  readonly #timeline: Pick<Timeline, "note">

  constructor(recording: Recording, timeline: Pick<Timeline, "note">) {
    this.#recording = recording
    this.#timeline = timeline
  }

  onLine(server: Process, { annotations, level, message }: Line, text: string): void {
    const { index, term } = annotations
    if (message === "leads the cluster" && typeof term === "number") this.sawLeader(server.id, term)
    if (message === "received a snapshot" && Number(index) <= (server.removedAfter ?? -1)) {
      this.#recording.violate(
        `Returns: the new disk of ${server.id} got the snapshot at ${Number(index)}, which lacks its removal`
      )
    }
    const isNode = level === "ERROR" || level === "FATAL"
    const isAboutDisk = storageFailure.test(text) || (isNode && consequences.test(text))
    if (defects.test(text) || (isNode && !(isAboutDisk && server.gotDiskError()))) {
      this.#recording.violate(`Logs: ${server.id}: ${text.slice(0, 600)}`)
    }
  }

  /**
   * Checks that at most one leader is elected in a given term (paper, Figure 3: Election Safety).
   */
  sawLeader(id: string, term: number): void {
    const other = this.leaders.get(term)
    if (other !== undefined && other !== id) {
      this.#recording.violate(`Election Safety: both ${other} and ${id} have led in term ${term}`)
    }
    this.leaders.set(term, id)
    this.#timeline.note("leads", { id, term })
  }

  onEnd({ code, gotDiskError, id, incarnation, isWanted, mayBeRefused, said, signal }: Ended): void {
    this.#timeline.note("ended", { id, incarnation, code, signal, isWanted })
    if (isWanted) return
    const text = said.join("\n")
    if (code === 1 && injected.test(text) && !defects.test(text) && gotDiskError()) {
      this.#timeline.note("stopped on its disk", { id, said: said.at(-1) })
      return
    }
    if (code === 1 && mayBeRefused === true && refusedDisk.test(text) && !defects.test(text)) {
      this.#timeline.note("was refused", { id, said: said.at(-1) })
      return
    }
    this.#recording.violate(
      `Processes: ${id}, start ${incarnation}, ended by itself with code ${code}, signal ${signal}: ${
        text.slice(-1500)
      }`
    )
  }
}
