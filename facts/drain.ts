/** Stops new connections to a node or task. A drain is no fact: cluster/view/drains.ts copies it into the view. */
export interface Drain {
  /** The ID of the node that received the request. */
  readonly owner: string;
  /** `node/<id>` or `task/<key>`. */
  readonly key: string;
  readonly body: DrainBody;
}

export interface DrainBody {
  /** The type of object that `id` identifies. For a task, `id` is its `keyOfTask`. */
  readonly target: "node" | "task";
  readonly id: string;
  /** Unix time in milliseconds. */
  readonly since: number;
  /** `SERVICE.GROUP` of a task. A drain outlives its task, and a stopped container returns with the same key. */
  readonly service?: string;
}
