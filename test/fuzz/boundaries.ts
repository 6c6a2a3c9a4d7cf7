/** All boundaries that are fuzzed. */
import { codecs } from "./codecs.ts"
import { commandLines, processes } from "./commands.ts"
import { core } from "./core.ts"
import { files } from "./files.ts"
import type { Boundary } from "./Fuzz.ts"
import { grpc } from "./grpc.ts"
import { http } from "./http.ts"
import { peers } from "./peers.ts"
import { rpc } from "./rpc.ts"
import { schemas } from "./schemas.ts"

export const boundaries: ReadonlyArray<Boundary> = [
  codecs,
  schemas,
  core,
  peers,
  rpc,
  http,
  grpc,
  files,
  commandLines,
  processes
]
