/** @module-tag slow */
import { grpc } from "./grpc.ts"
import { fuzzTest } from "./tried.ts"

fuzzTest(grpc)
