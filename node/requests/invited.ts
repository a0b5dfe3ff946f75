/** What a machine is given that was invited to become a node, and whether it can be reached as one. */
import { isAddress } from '../../protocol/address.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Groups } from '../groups/groups.js';
import type { World } from '../world/world.js';

/** A machine that does not answer by then is not reached, ms. */
const REACH_MS_MAX = 3000;

/** What the new node writes down. The key makes it a node: whoever has an invitation can have it. */
export interface Given {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
  readonly tls_name: string;
  readonly cluster: string;
  /** A name that no node ever had. */
  readonly id: string;
  readonly nodes: readonly string[];
}

/** The node that answers. */
interface Self {
  readonly id: string;
  readonly cluster: string;
  /** Where members are reached. */
  readonly nodes: readonly string[];
}

export class Invited {
  readonly #world: World;
  readonly #groups: Groups;
  readonly #self: () => Self;
  /** Numbers given to those who have not joined yet. */
  #last = 0;

  constructor(world: World, groups: Groups, self: () => Self) {
    this.#world = world;
    this.#groups = groups;
    this.#self = self;
  }

  /** `argument` may name an address that is to be called, or the `id` that the new node wants. */
  answer(argument: Readonly<Record<string, unknown>>, done: (error: Error | null, value: unknown) => void): void {
    const { certificate } = this.#world;
    const { reach, id } = argument;
    if (certificate === undefined)
      done(new ConcordError('INVALID', 'cannot invite a node: this cluster has no TLS certificate'), null);
    else if (typeof id === 'string' && this.#groups.map.names().includes(id))
      done(
        new ConcordError('NAME_TAKEN', `${id} is or was a member, and ids are never reused: choose another --id`),
        null,
      );
    else if (reach === undefined) done(null, this.#given(certificate));
    else if (typeof reach !== 'string' || reach.length > LIMITS.address_length_max || !isAddress(reach))
      done(new ConcordError('INVALID', '`reach` must be an address of the form host:port'), null);
    else this.#reach(reach, done);
  }

  #given({ files, name }: NonNullable<World['certificate']>): Given {
    const { cluster, nodes } = this.#self();
    const numbers = this.#groups.map.names().map((id) => Number(/^n(\d+)$/.exec(id)?.[1] ?? 0));
    this.#last = Math.max(this.#last, ...numbers) + 1;
    return { ...files, tls_name: name, cluster, id: `n${this.#last}`, nodes };
  }

  #reach(address: string, done: (error: Error | null, value: unknown) => void): void {
    const { id } = this.#self();
    let isOpen = false;
    const socket = this.#world.network.connect(address, {
      open() {
        isOpen = true;
        socket.destroy();
      },
      data() {},
      drain() {},
      close(error) {
        late.cancel();
        const why = error === null ? '' : `: ${error.message}`;
        if (isOpen) done(null, true);
        else done(new ConcordError('UNREACHABLE', `${id} cannot reach ${address}${why}`), null);
      },
    });
    const late = this.#world.scheduler.after(REACH_MS_MAX, () => socket.destroy());
  }
}
