import type { ComponentChildren } from "preact";
import { Command } from "./explain.tsx";

/** Replaces a list that has no objects yet, and shows the command that creates the first one. */
export function FirstStep(props: {
  readonly title: string;
  readonly command: string;
  readonly children: ComponentChildren;
}) {
  return (
    <section class="first-step">
      <h2>{props.title}</h2>
      <p class="faint">{props.children}</p>
      <p>
        <Command text={props.command} />
      </p>
    </section>
  );
}
