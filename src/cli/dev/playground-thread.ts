/** The playground's thread, a Web Worker. It runs in a browser and imports no Node.js modules. */
import { Player, type PlayerCommand, type PlayerFrame } from "../../sim/playground/player.ts";

declare const self: {
  onmessage: (event: { readonly data: PlayerCommand }) => void;
  postMessage(frame: PlayerFrame): void;
};

const player = new Player();
self.onmessage = ({ data }) => self.postMessage(player.handle(data));
