/**
 * Describes a program that stores data with a release, and checks it with this version. Its modules
 * import only types from `src`, because they also run with the releases.
 */
import { flushCompileCache } from "node:module"
import { join } from "node:path"
import { pathToFileURL } from "node:url"
import type * as Index from "../../../src/index.ts"
import type * as Promises from "../../../src/promise.ts"
import type { Version } from "../releases.ts"

export interface ServerOptions {
  readonly id: string
  readonly peers: Record<string, string>
  readonly directory: string
  readonly settings: Partial<Index.Settings.Settings>
  readonly archive?: string
  readonly holdUpgrades?: boolean
}

/** A client of a release. It works until its process is killed. */
export interface Writer<Receipt> {
  /** Stores data whose names contain `batch`. Returns what `check` needs, as JSON. */
  readonly store: (batch: string) => Promise<Receipt>
  /** Sends one write that contains `tailText`. */
  readonly sendTail: () => Promise<unknown>
}

export interface Opened<Receipt> {
  readonly endpoints: ReadonlyArray<string>
  /** The release whose client has stored the data. */
  readonly release: Version
  readonly receipts: ReadonlyArray<Receipt>
  readonly hasTail: boolean
  readonly isRestored: boolean
}

export interface Application<Receipt> {
  readonly name: string
  /** Returns the level that the status of a release's servers reaches. */
  readonly levelOf: (version: Version) => number
  readonly serve: (version: Version, options: ServerOptions) => Promise<unknown>
  readonly connect: (release: Version, endpoints: ReadonlyArray<string>) => Promise<Writer<Receipt>>
  /** Checks the data with a client of `version`, and finishes the work that it describes. */
  check(version: Version, opened: Opened<Receipt>): Promise<void>
}

export const tailText = "the uncommitted tail"

/** Far above the time of a restart, so that a busy machine ends no request. */
export const deadlineMs = 60_000

const importFrom = async ({ directory }: Version, name: string) => {
  const loaded = await import(pathToFileURL(join(directory, "dist", name)).href)
  // A process that is killed would not store its compiled code.
  flushCompileCache()
  return loaded
}

/** The module of a release has only a part of today's members. */
export const indexOf = (version: Version): Promise<typeof Index> => importFrom(version, "index.js")

export const promisesOf = (version: Version): Promise<typeof Promises> => importFrom(version, "promise.js")
