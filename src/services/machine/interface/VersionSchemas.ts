/** Types through which a node reads the schemas that a typed machine shares with its clients. */
import type * as Schema from "effect/Schema"
import type { Role } from "../../errors/RaftErrors.ts"
import type { Limit } from "../encoding/LongNumbers.ts"
import type { Codec, CodecMaker } from "../encoding/ValueCodec.ts"
import type { RequestKind } from "./Requests.ts"

export type AnySchema = Schema.Codec<unknown, unknown>

/** The schemas that one version of a machine shares with its clients. */
export interface VersionSchema {
  readonly version: number
  readonly schemas: Readonly<Record<"command" | "result" | "query" | "answer", AnySchema>> & {
    readonly event?: AnySchema | undefined
    /** The schema of the state. Only the machines of `StateMachine.make` have one. */
    readonly state?: AnySchema | undefined
  }
  readonly codecs: { readonly command: Codec<unknown> }
  /**
   * Makes codecs for these schemas with the copy of Effect that defined them. That copy may not be
   * the node's, because `titan-raft/promise` brings its own.
   */
  readonly maker: CodecMaker
  readonly limits?: { readonly command: Limit | undefined }
  readonly conversions?: { readonly isKnown?: ((command: unknown) => boolean) | undefined }
  readonly declared?: () => { readonly roleFor?: (kind: RequestKind, request: Uint8Array) => Role | undefined }
}

/** The versions that a program has. */
export interface VersionSchemas {
  /** Oldest first, with consecutive numbers. */
  readonly all: readonly [VersionSchema, ...Array<VersionSchema>]
  /** Converts a command to a later version, or throws the reason why it can't. */
  readonly convert: (command: Uint8Array, from: number, to: number) => Uint8Array
  /**
   * Returns the procedures whose idempotency keys a version after `version` loses without
   * `dropKeys`. Only clients have this function.
   */
  readonly keysLostAfter?: (version: number) => ReadonlyArray<string>
}

/**
 * The command that the leader appends in place of the client's. `finish` adjusts the reply before
 * the client gets it.
 */
export interface Matched {
  readonly command: Uint8Array
  readonly finish?: ((reply: Uint8Array) => Uint8Array) | undefined
}

export interface ServedSchemas extends VersionSchemas {
  readonly running: () => number
  /**
   * Returns the log index at which a procedure's result or errors last changed their type, or 0. A
   * session that was opened before it may have a reply of the former type (`KeptReplies.ts`).
   */
  readonly resultChangedAt?: (procedure: string) => number
  /** Returns true if the running version may read a value in a successful reply as absent. */
  readonly mayHideValue?: (reply: Uint8Array) => boolean
  /**
   * Rewrites a repeated command to match what is stored for its first call (`KeyMatching.ts`).
   * Returns `undefined` if the command needs no change.
   */
  readonly matchKey?: ((command: Uint8Array, isOfLaterVersion: boolean) => Matched | undefined) | undefined
}

/** The parts of a machine's service that decide how requests to that machine are checked. */
export interface Addressee {
  readonly nodeHooks?: { readonly versionSchemas?: ServedSchemas }
  readonly format?: { readonly command: unknown; readonly checks?: { readonly seesClientBytes: boolean } } | undefined
}
