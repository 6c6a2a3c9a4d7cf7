import { describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import { archiveContract } from "../../../contracts/archive.ts"

describe("an archive in memory", () => archiveContract(Effect.sync(ArchiveMemory.make)))
