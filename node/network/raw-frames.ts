/** Reads and writes handshake frames, for code that handles a socket without a `Connection`. */
import { decode } from '../../protocol/encoding/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/wire/frame.js';
import { parseHello, parseWelcome } from '../../protocol/wire/handshake.js';
import { addMessage } from '../../protocol/wire/message-codec.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';

export function encodeFrame(message: WireMessage): Buffer {
  const writer = new FrameWriter();
  addMessage(writer, message);
  return writer.take() ?? Buffer.alloc(0);
}

/** Returns null unless the frame's body is a complete and valid `hello`. */
export function tryDecodeHello(body: Buffer): MessageOf<'hello'> | null {
  try {
    const hello = parseHello(decode(body));
    return hello instanceof ConcordError ? null : hello;
  } catch {
    return null;
  }
}

/** Returns null unless the frame's body is a complete and valid response to a `hello`. */
export function tryDecodeWelcome(body: Buffer): MessageOf<'welcome'> | MessageOf<'refused'> | null {
  try {
    const response = parseWelcome(decode(body));
    return response instanceof ConcordError ? null : response;
  } catch {
    return null;
  }
}
