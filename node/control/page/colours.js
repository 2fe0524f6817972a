// The choice between light and dark.
// @ts-nocheck

import { find, mark } from "./dom.js";

const COLOURS = "colours";

function paint() {
  localStorage.setItem(COLOURS, find("colours").value);
  mark(document.documentElement, "colours", find("colours").value);
}

find("colours").value = localStorage.getItem(COLOURS) ?? "";
find("colours").addEventListener("change", paint);
paint();
