/** The interface between the browser and what it lists, such as queues, jobs or locks. */
import type { CallOptions, Cluster } from '../../../protocol/client/types.js';
import type { MessageState } from '../../../protocol/schema/services/queues/queue-model.js';
import type { Tone } from '../../format/tone.js';

export const ROOT_COLLECTIONS = [
  'queues',
  'locks',
  'keys',
  'files',
  'schedules',
  'workers',
  'elections',
  'watchers',
] as const;
export type RootCollectionName = (typeof ROOT_COLLECTIONS)[number];

/** `all` selects the jobs in every state except `completed`. */
export type JobFilter = 'all' | MessageState | 'completed';

/** Identifies a list of the browser. */
export type ListAddress =
  | { readonly collection: RootCollectionName }
  | { readonly collection: 'jobs'; readonly queue: string; readonly state: JobFilter }
  | { readonly collection: 'children'; readonly queue: string; readonly parentId: number };

/** Leads to a list or, with `id`, to the details of one of its items. */
export interface Link {
  readonly address: ListAddress;
  readonly id?: string;
}

export type LinkName = 'blocker' | 'parent' | 'children';
export type Links = Readonly<Partial<Record<LinkName, Link | undefined>>>;

export type ItemAction = 'retry' | 'promote' | 'remove' | 'pause' | 'resume';

/** Text from the cluster, which the view sanitizes. */
export type StyledText = string | { readonly text: string; readonly tone: Tone };

export interface ListColumn {
  readonly header: string;
  /** A `number` is aligned right. A `text` is truncated if the table is too wide. Default: neither. */
  readonly kind?: 'number' | 'text';
  /** If true, the column is hidden before the texts become too short to read. */
  readonly isOptional?: boolean;
}

/** An alternative to the order in which a collection lists its items. */
export interface ListOrder {
  readonly label: string;
  /** The browser sorts by this entry of `ListItem.ranks`. Default: the collection lists its items in reverse. */
  readonly rank?: string;
}

/** The condition of a whole list. */
export interface ListSummary {
  /** A few words for the title, such as `paused`. */
  readonly status?: string;
  readonly isPaused?: boolean;
  /** Why the list's jobs do not run, or why the list is empty. */
  readonly advice?: { readonly text: string; readonly command: string | null } | undefined;
  readonly links?: Links;
}

/** What the user agrees to by confirming the removal of an item. */
export interface RemovalCheck {
  readonly state: string;
  /** The side effects of the removal, as sentences; '' if it has none. */
  readonly warning: string;
}

export interface ListItem {
  /** Identifies the item within its list, so that the selection can follow it. */
  readonly id: string;
  /** The position from which a listing continues after this item, even if the item no longer exists. */
  readonly cursor: string;
  /** One cell per column. A column is hidden while all of its cells are ''. */
  readonly cells: readonly StyledText[];
  /** The values by which the item can be sorted, highest first. */
  readonly ranks?: Readonly<Record<string, number>>;
  /** Where Enter leads. Default: to the item's details. */
  readonly link?: Link;
  readonly actions?: readonly ItemAction[];
  readonly removal?: RemovalCheck;
}

/** A titled text of several lines, such as a stack trace. */
export interface TextBlock {
  readonly title: string;
  readonly text: string;
  readonly tone?: Tone;
}

export interface ItemDetails {
  /** A field whose value is '' is hidden. */
  readonly fields: readonly (readonly [label: string, value: StyledText])[];
  readonly blocks: readonly TextBlock[];
  readonly actions?: readonly ItemAction[];
  readonly removal?: RemovalCheck;
  readonly links?: Links;
  /** The version that `blocks` shows, for a collection that avoids reading an unchanged value again. */
  readonly version?: number;
}

export interface ClusterRequest {
  readonly cluster: Cluster;
  readonly options: CallOptions;
}

export interface ListRequest extends ClusterRequest {
  /** The cursor after which to start; '' for the first item. */
  readonly after: string;
  /** The number of rows to request at a time. */
  readonly pageRows: number;
  readonly isReversed?: boolean;
  /** Applies the user's filter. Must be called once per row. `getText` runs only if there is a filter. */
  matches(getText: () => string): boolean;
  /** Reports a shard whose items are missing from the listing. */
  onUnavailable(shard: string): void;
}

export interface ListTab {
  readonly label: string;
  readonly address: ListAddress;
}

export interface Collection {
  /** The singular name of an item, such as `job`. */
  readonly noun: string;
  /** The lists between which Tab switches. Default: the root collections. */
  readonly tabs?: readonly ListTab[];
  readonly columns: readonly ListColumn[];
  readonly orders?: readonly ListOrder[];
  readonly emptyText: string;
  /** A command that creates an item, suggested while the list is empty. */
  readonly example?: string;
  /** True if new items appear at the top, where any number of them can arrive between two refreshes. */
  readonly isNewestFirst?: boolean;
  /** Yields the matching items in order, a page at a time. A page can be empty. */
  list(request: ListRequest): AsyncIterable<readonly ListItem[]>;
  /** Returns the number of items in each tab, or null for a tab whose number is unknown. */
  countTabs?(request: ClusterRequest): Promise<readonly (number | null)[]>;
  /** Returns null if the item no longer exists. `previous` is the result of the last call for this item. */
  describe?(request: ClusterRequest, id: string, previous: ItemDetails | null): Promise<ItemDetails | null>;
  summarize?(request: ClusterRequest): Promise<ListSummary>;
  /** Reads the item's current state and the side effects of removing it. Returns null if the item no longer exists. */
  checkRemoval?(request: ClusterRequest, item: Pick<ListItem, 'id' | 'cursor'>): Promise<RemovalCheck | null>;
  /** Returns the item's new state, or undefined if the action implies that state. */
  perform?(request: ClusterRequest, id: string, action: ItemAction): Promise<string | undefined>;
}
