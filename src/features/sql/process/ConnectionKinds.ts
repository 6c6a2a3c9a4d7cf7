/** The kinds of connections that a server can open. */
import { Checkpointer } from "../engine/Checkpointer.ts"
import { Exporter } from "../engine/Exporter.ts"
import { Reader } from "../engine/Reader.ts"
import { SnapshotReaders } from "../engine/SnapshotReaders.ts"
import { Writers } from "../engine/Writer.ts"
import type { Writer as Statements } from "../legacy/Writer.ts"

const present = { Checkpointer, Exporter, Reader, SnapshotReaders, Writers }

type Roles = typeof present & { Statements: typeof Statements }

const roles: Partial<Roles> = present

/**
 * Registers the writer for logs of statements (up to feature level 3). It isn't imported here,
 * because a server loads that code only if it has such a log.
 */
export const addStatements = (writer: typeof Statements): void => void (roles.Statements = writer)

export type Role = keyof Roles

export type Opened<R extends Role> = InstanceType<Roles[R]>

/** The first message to a SQLite process: which kind of connection to open, and its options. */
export interface Opening<R extends Role = Role> {
  readonly role: R
  readonly options: ConstructorParameters<Roles[R]>[0]
}

export const open = ({ options, role }: Opening): Opened<Role> => new (roles[role] as Roles[Role])(options as never)
