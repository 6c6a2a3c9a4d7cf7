/** The kinds of connections that a server can open. */
import { Exporter } from "./Exporter.ts"
import { Hasher } from "./Hasher.ts"
import { Reader } from "./Reader.ts"
import { Writer } from "./Writer.ts"

const roles = { Exporter, Hasher, Reader, Writer }

export type Role = keyof typeof roles

export type Opened<R extends Role> = InstanceType<typeof roles[R]>

/** The first message to a process. */
export interface Opening<R extends Role = Role> {
  readonly role: R
  readonly options: ConstructorParameters<typeof roles[R]>[0]
}

export const open = ({ options, role }: Opening): Opened<Role> => new roles[role](options as never)
