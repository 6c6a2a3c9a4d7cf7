/** The size limit of a database on one server, and its figures for the status and the metrics. */
import * as Reply from "../../../services/machine/encoding/Reply.ts"
import { doneKind, kindOf, reasons, replies, severalKind, stoppedKind } from "../model/Messages.ts"

const conflict = kindOf({ _tag: "Conflict" })
const failed = kindOf({ _tag: "Failed", reason: "Full", code: 0, message: "", position: 0 })

export class SizeLimit {
  readonly bytesMax: number
  /** The number of replies of each kind. Failures are counted by reason, as in `failed.Full`. */
  readonly counts: Record<string, number> & Record<"reads" | "writes" | "conflicts", number> = {
    reads: 0,
    writes: 0,
    conflicts: 0,
    ...Object.fromEntries([...reasons, "Server"].map((reason) => [`failed.${reason}`, 0]))
  }

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax
  }

  #fail(reason: string): void {
    this.counts[`failed.${reason}`] = (this.counts[`failed.${reason}`] ?? 0) + 1
  }

  /** Counts a reply without decoding its rows, and returns it. */
  readonly count = (reply: Uint8Array, success: "reads" | "writes"): Uint8Array => {
    if (reply[0] !== Reply.understood) {
      if (reply.length > Reply.unreadable.length) this.#fail("Server")
    } else if (reply[1] === doneKind) this.counts[success]++
    else if (reply[1] === conflict) this.counts.conflicts++
    else if (reply[1] === failed || reply[1] === stoppedKind || reply[1] === severalKind) {
      const outcome = replies.decode(reply)
      if (outcome._tag === "Several") { for (const one of outcome.replies) this.count(one, success) }
      if ("reason" in outcome) this.#fail(outcome.reason)
    }
    return reply
  }

  readonly countApplied = (all: ReadonlyArray<Uint8Array>): ReadonlyArray<Uint8Array> =>
    all.map((reply) => this.count(reply, "writes"))
}
