/** Recalls from one shard. The cache asks the leader of the shard once, and the leader goes on telling on the same connection. */
import { CallbackTimer } from '../../alarms.js';
import { encode } from '../../codec.js';
import { ConcordError } from '../../errors.js';
import type { Link } from '../links/link.js';
import { Ask, type Questions } from '../session/ask.js';
import { readReply } from '../session/treatment.js';
import { LINE, readWanted, type Wanted } from './wire.js';

/** Time for one attempt to ask, ms. */
const ASK_MS = 2000;

export class Watch {
  readonly #group: string;
  readonly #questions: Questions;
  readonly #heard: (wanted: Wanted) => void;
  readonly #again = new CallbackTimer(() => this.look());
  #session = 0;
  /** The link to the leader that tells, and its epoch; undefined while no leader surely tells. */
  #link: Link | undefined;
  #epoch = 0;
  #asking = false;

  constructor(group: string, questions: Questions, heard: (wanted: Wanted) => void) {
    this.#group = group;
    this.#questions = questions;
    this.#heard = heard;
  }

  /** Watches for this session from now on. */
  begin(session: number): void {
    this.#session = session;
    this.#link = undefined;
    this.look();
  }

  /** The connection is lost, and maybe the last recalls on it. */
  lost(link: Link): void {
    if (link === this.#link) this.#link = undefined;
  }

  /** Asks the present leader, unless it tells already. */
  look(): void {
    const { links, alarms } = this.#questions;
    if (this.#asking || this.#session === 0) return;
    if (
      this.#link !== undefined &&
      links.leader(this.#group) === this.#link &&
      links.epoch(this.#group) === this.#epoch
    )
      return;
    alarms.clear(this.#again);
    this.#asking = true;
    const session = this.#session;
    const epoch = links.epoch(this.#group);
    const failed = () => {
      this.#asking = false;
      alarms.set(this.#again, ASK_MS / 10);
    };
    new Ask(
      this.#questions,
      {
        node: '',
        group: this.#group,
        leader: true,
        follow: true,
        effect: false,
        message: (correlation, deadline_ms) => ({
          kind: 'read',
          correlation,
          deadline_ms,
          group: this.#group,
          name: '',
          fence: '',
          operation: LINE.watch,
          body: encode([session]),
        }),
        answered: (answer, link) => {
          const value = answer.kind === 'reply' ? readReply(answer, link.node) : undefined;
          if (value === undefined || value instanceof ConcordError) return failed();
          this.#asking = false;
          this.#link = link;
          this.#epoch = epoch;
          if (session === this.#session) this.#heard(readWanted(value));
          // Another session has begun meanwhile.
          else this.#link = undefined;
          this.look();
        },
        failed,
      },
      ASK_MS,
    );
  }

  stop(): void {
    this.#session = 0;
    this.#questions.alarms.clear(this.#again);
  }
}
