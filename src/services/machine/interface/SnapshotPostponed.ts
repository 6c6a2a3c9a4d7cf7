import { SnapshotFailed } from "../../errors/RaftErrors.ts"

/** The defect of a snapshot's content if the machine removes the cause by itself. */
export class SnapshotPostponed extends SnapshotFailed {}
