/** Drives the browser's key handling, reducer and view over a list in memory, without a cluster. */

import type { ClusterRequest, ItemDetails, ListItem, ListRequest } from '../../../tui/screen/browser/collection.js';
import { collectionAt } from '../../../tui/screen/browser/collection-registry.js';
import { readWindow } from '../../../tui/screen/browser/window-reader.js';
import { toBrowserAction } from '../../../tui/screen/state/browser-input.js';
import { listHeight, windowQuery } from '../../../tui/screen/state/browser-list.js';
import type { BrowserAction } from '../../../tui/screen/state/browser-reducer.js';
import { selectedItem } from '../../../tui/screen/state/browser-state.js';
import { reduceScreen } from '../../../tui/screen/state/reducer.js';
import { initialScreenState, type ScreenState } from '../../../tui/screen/state/screen-state.js';
import { browserRows, browserScrollRange } from '../../../tui/screen/view/browser-rows.js';
import { rowText } from '../../../tui/screen/view/row.js';
import { createTheme } from '../../../tui/screen/view/theme.js';

const THEME = createTheme({ ascii: false, colour: false });

/** Creates a dead letter. Its cursor sorts as its ID does. */
export function deadJob(id: number, body = `body-${id}`): ListItem {
  const cells = [String(id), '', '', '', '', '', body, ''];
  return { id: String(id), cursor: String(id).padStart(9, '0'), cells, actions: ['retry', 'remove'] };
}

/** A browser that is open at the jobs of the queue `mail`. */
export class BrowserDriver {
  /** The jobs of the queue, in order. A test can change them at any time. */
  jobs: readonly ListItem[];
  state: ScreenState;
  #loadedGeneration = 0;

  constructor(jobs: readonly ListItem[], readonly = false) {
    this.jobs = jobs;
    this.state = initialScreenState('demo', readonly, 0);
    const address = { collection: 'jobs', queue: 'mail', state: 'all' } as const;
    const items = [{ id: 'mail', cursor: 'mail', cells: ['mail'], link: { address } }];
    const window = { starts: [], items, hasMore: false, scanned: 1, unavailable: [] };
    this.dispatch({ do: 'open' }).dispatch({ do: 'listed', window, counts: [] }).dispatch({ do: 'enter' });
  }

  get selectedId(): string | undefined {
    return selectedItem(this.state.browser.list)?.id;
  }

  get rows(): string[] {
    return browserRows(this.state, THEME).map((row) => rowText(row, THEME));
  }

  get text(): string {
    return this.rows.join('\n');
  }

  dispatch(action: BrowserAction): this {
    this.state = reduceScreen(this.state, { kind: 'browser', action }, { at: 0, wall: 0 });
    return this;
  }

  resize(columns: number, rows: number): this {
    this.state = reduceScreen(this.state, { kind: 'resize', columns, rows }, { at: 0, wall: 0 });
    return this;
  }

  /** Presses each key, and completes the reads that it causes. A key of one character is typed as text. */
  async press(...keys: string[]): Promise<this> {
    for (const key of keys) {
      await this.#settle();
      const event =
        [...key].length === 1 ? ({ kind: 'text', text: key } as const) : ({ kind: 'key', name: key } as const);
      const action = toBrowserAction(this.state.browser, event, () => browserScrollRange(this.state, THEME));
      if (action !== null) this.dispatch(action);
    }
    return this.#settle();
  }

  async open(details: ItemDetails): Promise<this> {
    return (await this.press('enter')).dispatch({ do: 'described', details });
  }

  /** Simulates a periodic refresh. */
  refresh(): Promise<this> {
    this.#loadedGeneration = 0;
    return this.#settle();
  }

  async #settle(): Promise<this> {
    while (this.state.browser.generation !== this.#loadedGeneration) {
      const { generation, list, opened } = this.state.browser;
      this.#loadedGeneration = generation;
      if (opened !== null || list.address.collection !== 'jobs') break;
      const query = windowQuery(list, listHeight(this.state.size.rows));
      const { isNewestFirst = false } = collectionAt(list.address);
      const collection = { isNewestFirst, list: (request: ListRequest) => this.#list(request) };
      const window = await readWindow(collection, {} as ClusterRequest, query, () => {});
      this.dispatch({ do: 'listed', window, counts: [] });
    }
    return this;
  }

  async *#list({ after, pageRows, matches }: ListRequest): AsyncGenerator<ListItem[]> {
    const rest = this.jobs.filter(({ cursor }) => cursor > after);
    for (let at = 0; at < rest.length; at += pageRows)
      yield rest.slice(at, at + pageRows).filter(({ cells }) => matches(() => cells.join(' ')));
  }
}
