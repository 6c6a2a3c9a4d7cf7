/** Turns a connection of Node into a socket of Effect. */
import * as Platform from "@effect/platform-node-shared/NodeSocket"
import type { Effect } from "effect/Effect"
import type { Socket } from "effect/socket/Socket"
import type { Duplex } from "node:stream"

export const fromDuplex: (open: Effect<Duplex>) => Effect<Socket> = Platform.fromDuplex
