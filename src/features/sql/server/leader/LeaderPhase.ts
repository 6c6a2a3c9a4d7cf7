/** Decides which work the files of a database need before its leader can run requests. */

/**
 * A writer is `Worn` if it must be reopened, as when its WAL is large. It still ends its open
 * transaction, but begins no other.
 */
export type WriterState = "Closed" | "Fresh" | "Worn"

export interface Facts {
  /** False while this server's copy is missing, damaged or being rebuilt. */
  readonly hasFile: boolean
  /** True until the log has given all servers the same pages. */
  readonly needsConversion: boolean
  /** True if the log has the first parts of a transaction, but not its end. */
  readonly hasStagedPages: boolean
  /**
   * True if this leader has an unbroken `CommandChain`, so its next command fits the log's pages.
   */
  readonly hasChain: boolean
  readonly writer: WriterState
  readonly hasOpenTransaction: boolean
  /** True from a failed step until the writer has opened again. */
  readonly hasFailed: boolean
}

export type Phase =
  /**
   * Stops the writer after this server's copy is lost. The writer has the file open, so its disk
   * space wouldn't be freed.
   */
  | "ReleasingFile"
  /** Waits briefly for the file, and then tries to transfer the leadership. */
  | "AwaitingFile"
  /** Sends the whole database as pages. */
  | "Converting"
  /**
   * Discards the pages of a partly appended transaction that will never end, to free their space.
   */
  | "DiscardingStaged"
  /** Opens the writer, and probes it after a failure. */
  | "Opening"
  /**
   * Closes a worn writer without waiting for the next request. Its WAL may have filled the disk,
   * and then no request would arrive.
   */
  | "ClosingWriter"
  /** Waits for requests and runs them. */
  | "Serving"

export const phaseOf = (facts: Facts): Phase => {
  if (!facts.hasFile) return facts.writer === "Closed" ? "AwaitingFile" : "ReleasingFile"
  if (facts.needsConversion) return "Converting"
  const canEndStaged = facts.hasChain && facts.writer !== "Closed"
  if (facts.hasStagedPages && !canEndStaged) return "DiscardingStaged"
  if (facts.hasFailed) return "Opening"
  return facts.writer === "Worn" && !facts.hasOpenTransaction ? "ClosingWriter" : "Serving"
}
