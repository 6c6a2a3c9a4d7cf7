/**
 * Decides which work the files of a database need before its leader can run requests. The *writer*
 * is the SQLite process in which the leader runs writes.
 */

/**
 * A writer is `Worn` if it must be reopened, as when its WAL is large. It still ends its open
 * transaction, but begins no other.
 */
export type WriterState = "Closed" | "Fresh" | "Worn"

export interface Facts {
  /** False while this server's copy is missing, damaged or being rebuilt. */
  readonly hasFile: boolean
  /**
   * True if the servers' files may have different pages, as after a log of statements (up to
   * feature level 3). The leader must then send its own pages to all.
   */
  readonly needsConversion: boolean
  /** True if the log has the first entries of a large transaction, but not its last one. */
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
   * Stops the writer after this server's copy is lost. The file's disk space isn't freed while the
   * writer has the file open.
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
  /** Opens the writer. After a failure, it also runs a test statement there. */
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
