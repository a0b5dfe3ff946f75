/**
 * Applies link faults to every connection between this node and another member, whichever subsystem has opened it. The
 * dialling node knows the member by its address. The accepting node cannot, because members can share a host, so the
 * dialling node adds its ID to the `hello`. A client's partition applies at the node that the client has dialled, also
 * if that node is a proxy.
 */

import { LIMITS } from '../../protocol/limits.js';
import type { Env, Network } from '../../protocol/platform/env.js';
import { findClaim, withClaim } from '../../protocol/wire/client-claims.js';
import { FRAME_HEADER_BYTES, FrameDecoder } from '../../protocol/wire/frame.js';
import type { LinkEnd, LinkFaultInjector } from '../network/link-fault-injector.js';
import { encodeFrame, tryDecodeHello } from '../network/raw-frames.js';
import { FaultySocket } from './faulty-socket.js';

export function createFaultyNetwork(env: Env, self: string, links: LinkFaultInjector): Network {
  class DialledSocket extends FaultySocket {
    #hasWritten = false;

    /** The first write is the `hello` alone, because nothing may follow it before the `welcome`. */
    override write(data: Buffer): boolean {
      const hello = this.#hasWritten ? null : tryDecodeHello(data.subarray(FRAME_HEADER_BYTES));
      this.#hasWritten = true;
      if (hello?.role !== 'client') return super.write(data);
      return super.write(encodeFrame({ ...hello, features: withClaim(hello.features, 'node', self) }));
    }
  }

  return {
    connect(address, handlers, options) {
      const socket = new DialledSocket(env, links, address, () => links.memberAt(address));
      socket.dial(handlers, (wrapped) => env.network.connect(address, wrapped, options));
      return socket;
    },
    listen: (address, accept, ...rest) =>
      env.network.listen(
        address,
        (socket) => {
          const decoder = new FrameDecoder(LIMITS.hello_bytes_max);
          let sender: LinkEnd | undefined;
          const handlers = new FaultySocket(env, links, socket.remote, () => sender).accept(socket, accept);
          const countClient = (change: 1 | -1) => {
            if (typeof sender === 'object') links.clients.countConnection(sender.client, change);
          };
          return {
            ...handlers,
            data(chunk) {
              if (sender === undefined) {
                decoder.push(chunk, (body) => (sender ??= senderOf(body)));
                countClient(1);
              }
              handlers.data(chunk);
            },
            close(error) {
              countClient(-1);
              handlers.close(error);
            },
          };
        },
        ...rest,
      ),
  };
}

/** Returns the node or client that has sent this first frame, or '' if the frame is not a `hello`. */
function senderOf(body: Buffer): LinkEnd {
  const hello = tryDecodeHello(body);
  if (hello === null) return '';
  return hello.role === 'peer' ? hello.id : (findClaim(hello.features, 'node') ?? { client: hello.id });
}
