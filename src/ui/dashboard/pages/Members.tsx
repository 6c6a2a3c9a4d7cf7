/** The page that adds, promotes, demotes and removes servers, and transfers the leadership. */
import type { VNode } from "preact"
import { useState } from "preact/hooks"
import { describeKeeping } from "../../../server/health/SilentMembers.ts"
import { AddServer } from "../members/AddServer.tsx"
import { ChangeDialog } from "../members/ChangeDialog.tsx"
import { describeQuorum, titleOf } from "../members/ChangeEffects.ts"
import type { MemberChange } from "../members/MemberChange.ts"
import { MemberTable } from "../members/MemberTable.tsx"
import { useSituation } from "../members/useSituation.ts"

export const Members = (): VNode => {
  const situation = useSituation()
  const [chosen, choose] = useState<MemberChange | "add">()
  const [result, setResult] = useState("")
  if (situation === undefined) return <section class="panel empty">Reads the members…</section>
  const close = () => choose(undefined)
  const done = (text: string) => {
    setResult(text)
    close()
  }
  const { configuration, faults, leader } = situation
  return (
    <section class="panel members" aria-labelledby="members-title">
      <div class="top">
        <h2 id="members-title">Members</h2>
        {configuration.voters.length === 0
          ? null
          : <span class="muted">{describeQuorum(configuration, leader !== null, faults)}</span>}
        <button type="button" class="primary" onClick={() => choose("add")}>Add a server…</button>
      </div>
      {describeKeeping(situation.leaderStatus).map((line) => (
        <p key="keeping" class="muted">With --keep-voters, {line}.</p>
      ))}
      <p role="status" class={result === "" ? "" : "notice ok"}>{result}</p>
      <MemberTable situation={situation} choose={choose} />
      {chosen === "add" ? <AddServer situation={situation} close={close} done={done} /> : null}
      {chosen === undefined || chosen === "add" ?
        null :
        <ChangeDialog title={titleOf(chosen)} change={chosen} situation={situation} close={close} done={done} />}
    </section>
  )
}
