/** Effect's services for files, processes and the terminal on Node. */
import * as Platform from "@effect/platform-node/NodeServices"
import type { FileSystem } from "effect/FileSystem"
import type * as Layer from "effect/Layer"
import type { Path } from "effect/Path"
import type { ChildProcessSpawner } from "effect/process/ChildProcessSpawner"
import type { Stdio } from "effect/Stdio"
import type { Terminal } from "effect/Terminal"

export type NodeServices = ChildProcessSpawner | FileSystem | Path | Stdio | Terminal

export const layer: Layer.Layer<NodeServices> = Platform.layer
