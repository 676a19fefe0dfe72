'use strict';
document.currentScript.insertAdjacentHTML('beforebegin', "<style>\n.player,\n.chapter {\n--e0: #2b5fb3;\n--e1: #187a50;\n--e2: #7d3fa6;\n--e3: #0d6f82;\n--e4: #a3326a;\n--e5: #87500f;\n--hw: #b36200;\n}\n.player {\n--c: 36px;\n--gap: 3px;\n--label: 10.5rem;\n--on: #ffffff;\n--gone: #c22a3a;\ncolor: var(--ink);\nbackground: var(--paper);\nborder: 1px solid var(--line);\nborder-radius: 0.8rem;\npadding: 1rem 1.1rem 0.9rem;\nmargin: 1.6rem 0;\nposition: relative;\nfont-size: 1rem;\nline-height: 1.45;\n}\n@media (prefers-color-scheme: dark) {\n.player,\n.chapter {\n--e0: #7fb0f5;\n--e1: #5fcf9f;\n--e2: #cfa2ee;\n--e3: #63cbdc;\n--e4: #f097c0;\n--e5: #d9b38c;\n--on: #10141a;\n--hw: #f0b04a;\n--gone: #ff7a86;\n}\n}\n.player *,\n.player ::before {\nbox-sizing: border-box;\n}\n.player p {\nmargin: 0;\n}\n.player [hidden] {\ndisplay: none !important;\n}\n.player button {\nfont: inherit;\ncolor: inherit;\nbackground: none;\nborder: 0;\npadding: 0;\ncursor: pointer;\n}\n.player :focus-visible,\n.player input:focus-visible {\noutline: 3px solid var(--accent);\noutline-offset: 2px;\nborder-radius: 0.3rem;\n}\n.player .head {\ndisplay: flex;\nflex-wrap: wrap;\ngap: 0.5rem 1rem;\nalign-items: start;\njustify-content: space-between;\nmargin-bottom: 0.4rem;\n}\n.player .tabs {\ndisplay: flex;\nflex-wrap: wrap;\ngap: 0.35rem;\n}\n.player .tabs button {\noverflow-wrap: anywhere;\nborder: 1px solid var(--line);\nborder-radius: 2rem;\npadding: 0.3rem 0.95rem;\nfont-weight: 600;\nfont-size: 0.92rem;\n}\n.player .tabs button:hover {\nborder-color: var(--muted);\n}\n.player .tabs button[aria-selected=\"true\"] {\nbackground: var(--ink);\ncolor: var(--paper);\nborder-color: var(--ink);\n}\n.player .faults {\norder: 1;\nflex-basis: 100%;\ndisplay: flex;\nflex-wrap: wrap;\ngap: 0.35rem;\nfont-size: 0.85rem;\nmin-height: 1.75rem;\nalign-items: center;\n}\n.player .tabs[hidden] + .faults {\norder: 0;\nflex: 1;\n}\n.player .faults span {\ncolor: var(--hw);\nborder: 1px solid currentColor;\nborder-radius: 0.4rem;\npadding: 0.1rem 0.55rem;\n}\n.player .faults span::before {\ncontent: \"⚡ \";\n}\n.player .language {\nmargin-left: auto;\nborder: 1px solid var(--line);\nborder-radius: 2rem;\npadding: 0.2rem 0.8rem;\nfont-size: 0.85rem;\n}\n.player .board {\noverflow-x: auto;\noverflow-y: hidden;\npadding: 2px 2px 0.6rem;\nmargin: 0 -2px;\nscrollbar-width: thin;\n}\n.player .board.more {\nmask-image: linear-gradient(to right, #000 calc(100% - 3.5rem), transparent);\n}\n.player .row {\ndisplay: flex;\nalign-items: stretch;\nwidth: max-content;\nmin-width: 100%;\n}\n.player .who {\nflex: 0 0 var(--label);\nwidth: var(--label);\npadding: 0.35rem 0.3rem 0.35rem 0;\nposition: sticky;\nleft: 0;\nz-index: 3;\nbackground: var(--paper);\nfont-size: 0.82rem;\nline-height: 1.3;\ncolor: var(--muted);\ndisplay: flex;\nflex-direction: column;\njustify-content: center;\n}\n.player .who b {\ncolor: var(--ink);\nfont-size: 0.95rem;\nfont-weight: 650;\n}\n.player .who div {\ndisplay: flex;\nflex-wrap: wrap;\ncolumn-gap: 0.6rem;\nalign-items: baseline;\n}\n.player .who div span {\nwhite-space: nowrap;\n}\n.player .who [data-term] {\ncursor: help;\n}\n.player .who span[data-term]:not(.pill) {\ntext-decoration: underline dotted;\ntext-underline-offset: 0.2em;\n}\n.player .who .pill {\nalign-self: start;\nborder-radius: 0.3rem;\npadding: 0 0.45rem;\nmargin: 0.12rem 0 0;\nfont-size: 0.76rem;\nline-height: 1.35;\nfont-weight: 650;\nbackground: var(--ec);\ncolor: var(--on);\n}\n.player .warn {\ncolor: var(--gone);\nfont-weight: 600;\n}\n.player .lane {\nposition: relative;\ndisplay: grid;\ngrid-template-columns: repeat(var(--n), var(--c));\ngrid-auto-rows: 2.15rem;\ngap: var(--gap);\npadding: 0.75rem 0 0.55rem 5px;\nalign-items: stretch;\nborder-bottom: 1px solid var(--line);\nflex: 1 0 auto;\n}\n.player .row:last-child .lane {\nborder-bottom: 0;\n}\n.player .ruler .lane {\ngrid-auto-rows: 1.1rem;\npadding: 0.25rem 0 0 5px;\nborder: 0;\n}\n.player .ruler i {\nfont-style: normal;\nfont-size: 0.7rem;\ncolor: var(--muted);\ntext-align: center;\nfont-variant-numeric: tabular-nums;\nalign-self: end;\nwhite-space: nowrap;\n}\n.player .ruler .who {\npadding-block: 0;\njustify-content: end;\nfont-size: 0.75rem;\n}\n.player .sends .lane {\nborder-bottom: 0;\npadding-bottom: 0.2rem;\n}\n.player .c {\nposition: relative;\nborder-radius: 0.35rem;\ndisplay: grid;\nplace-items: center;\nfont-size: clamp(0.62rem, calc(var(--c) * 0.36), 0.86rem);\nfont-weight: 650;\nfont-variant-numeric: tabular-nums;\ncursor: pointer;\nborder: 2px solid var(--ec);\nbackground: var(--ec);\ncolor: var(--on);\nuser-select: none;\n}\n.player .long .c {\nfont-size: 10px;\n}\n.player .c.moved {\nalign-content: center;\nline-height: 1.15;\n}\n.player .c.moved::before {\ncontent: \"@\" attr(data-offset);\norder: 1;\nfont-size: 10px;\n}\n.player .c.new {\nanimation: player-in 0.28s ease-out;\n}\n@keyframes player-in {\nfrom {\nopacity: 0;\ntransform: translateY(-0.7rem) scale(0.8);\n}\n}\n.player .c.open {\nbackground: color-mix(in srgb, var(--ec) 14%, var(--paper));\ncolor: var(--ink);\n}\n.player .c.unaware {\nborder-style: dashed;\n}\n.player .c.chosen {\nbox-shadow:\n0 0 0 2px var(--paper),\n0 0 0 4.5px var(--ink);\nz-index: 1;\n}\n.player .c sup {\nposition: absolute;\ntop: -0.52rem;\nleft: -2px;\nfont-size: 0.6rem;\nline-height: 0.78rem;\npadding: 0 0.22rem;\nborder-radius: 0.25rem 0.25rem 0.25rem 0;\nbackground: var(--ec);\ncolor: var(--on);\nfont-weight: 700;\nletter-spacing: 0;\n}\n.player .read sup {\nleft: auto;\nright: -0.2rem;\nbackground: var(--hw);\nborder-radius: 0.25rem;\n}\n.player .c.disk::after {\ncontent: \"\";\nposition: absolute;\nleft: 2px;\nright: 2px;\nbottom: -0.42rem;\nheight: 3px;\nborder-radius: 2px;\nbackground: var(--muted);\n}\n.player .c.tx-open:not(.open) {\nbackground-image: repeating-linear-gradient(\n135deg,\ntransparent 0 4px,\ncolor-mix(in srgb, var(--on) 22%, transparent) 4px 7px\n);\n}\n.player .c.tx-open {\nborder-style: dotted;\n}\n.player .c.tx-aborted {\nborder-color: var(--line);\nbackground: var(--panel);\ncolor: var(--muted);\ntext-decoration: line-through;\n}\n.player .c.marker {\nborder-radius: 50%;\nbackground: none;\ncolor: var(--ink);\n}\n.player .c.tombstone:not(.ghost) {\n--ec: var(--ink);\n--on: var(--paper);\n}\n.player .ghost sup {\nbackground: var(--line);\ncolor: var(--ink);\n}\n.player .c.ghost {\nbackground: none;\nborder: 2px dashed var(--gone);\ncolor: var(--gone);\ntext-decoration: line-through;\nfont-weight: 500;\nopacity: 0.75;\n}\n.player .c.ghost.mild {\nborder-color: var(--line);\ncolor: var(--muted);\n}\n.player .c.ghost.skipped {\nborder: 2px dotted var(--hw);\ncolor: var(--hw);\nopacity: 1;\n}\n:is(.player, .chapter) .e0 {\n--ec: var(--e0);\n}\n:is(.player, .chapter) .e1 {\n--ec: var(--e1);\n}\n:is(.player, .chapter) .e2 {\n--ec: var(--e2);\n}\n:is(.player, .chapter) .e3 {\n--ec: var(--e3);\n}\n:is(.player, .chapter) .e4 {\n--ec: var(--e4);\n}\n:is(.player, .chapter) .e5 {\n--ec: var(--e5);\n}\n.player .r {\n--ec: var(--muted);\nbackground: none;\nborder-style: dashed;\ncolor: var(--muted);\n}\n.player .r.ok {\nborder: 2px solid var(--line);\ncolor: var(--ink);\nbackground: var(--panel);\n}\n.player .r.lost {\nborder: 2px solid var(--gone);\nbackground: var(--gone);\ncolor: var(--on);\n}\n.player .r.failed {\nborder: 2px solid var(--line);\ntext-decoration: line-through;\n}\n.player .r u {\nposition: absolute;\nright: -0.2rem;\ntop: -0.75rem;\ntext-decoration: none;\nfont-size: 0.66rem;\nline-height: 1.05rem;\nmin-width: 1.05rem;\ntext-align: center;\nborder-radius: 1rem;\nbackground: var(--good);\nborder: 1px solid var(--paper);\ncolor: var(--paper);\nfont-weight: 700;\n}\n.player .r:is(.failed, .unknown) u {\nbackground: var(--muted);\n}\n.player .read {\n--ec: var(--line);\nbackground: none;\ncolor: var(--ink);\nborder-width: 1.5px;\n}\n.player .read.again {\n--ec: var(--hw);\n}\n.player .down .lane {\nbackground: repeating-linear-gradient(\n135deg,\ntransparent 0 7px,\ncolor-mix(in srgb, var(--muted) 13%, transparent) 7px 9px\n);\n}\n.player .down .c:not(.ghost) {\nopacity: 0.38;\n}\n.player .bar {\nposition: absolute;\ntop: 0.2rem;\nbottom: 0.2rem;\nwidth: 4px;\nborder-radius: 2px;\nbackground: var(--hw);\nleft: calc(5px + var(--at) * (var(--c) + var(--gap)) - var(--gap) / 2 - 2px);\ntransition: left 0.25s ease-out;\npointer-events: none;\nz-index: 2;\n}\n.player .bar span {\nposition: absolute;\nbottom: calc(100% - 0.42rem);\nleft: 0.45rem;\nfont-size: 0.7rem;\nline-height: 1;\nwhite-space: nowrap;\ncolor: var(--hw);\nfont-weight: 650;\nbackground: var(--paper);\npadding: 0 0.2rem;\ncursor: help;\npointer-events: auto;\n}\n.player .bar.left span {\nleft: auto;\nright: 0.45rem;\n}\n.player .bar.lso {\nbackground: var(--accent);\n}\n.player .bar.lso span {\ncolor: var(--accent);\nbottom: auto;\ntop: calc(100% - 0.3rem);\n}\n.player .bar:is(.commit, .start) {\nbackground: var(--ink);\n}\n.player .bar:is(.commit, .start) span {\ncolor: var(--ink);\n}\n.player .detail .lane {\ngrid-auto-rows: 1.7rem;\nmin-height: 2.6rem;\npadding-block: 0.4rem;\n}\n.player .detail .who {\npadding-block: 0.15rem;\n}\n.player .span {\nborder: 1px solid var(--muted);\nborder-radius: 0.25rem;\nbackground: var(--panel);\nfont-size: clamp(0.6rem, calc(var(--c) * 0.28), 0.8rem);\nline-height: 1;\ndisplay: grid;\nplace-content: center;\ntext-align: center;\nwhite-space: pre-line;\nmin-width: min-content;\n}\n.player .dense {\n--gap: 1px;\n}\n.player .dense :is(.c, .span, .ruler i) {\nborder-width: 1px;\nborder-radius: 0.2rem;\nfont-size: 0.55rem;\nletter-spacing: -0.04em;\n}\n.player .dense .r u {\nright: 0;\nmin-width: 0.8rem;\nline-height: 0.8rem;\nfont-size: 0.5rem;\n}\n.player .down .bar {\ndisplay: none;\n}\n.player .say {\nmin-height: 6.6rem;\npadding: 0.9rem 0 0.7rem;\nfont-size: 1.08rem;\nmax-width: 52rem;\n}\n.player .say[aria-busy='true'] {\nopacity: 0.5;\n}\n.player .text:lang(en)::first-letter {\ntext-transform: uppercase;\n}\n.player .when {\ncolor: var(--muted);\nfont-size: 0.85rem;\nfont-variant-numeric: tabular-nums;\nmargin-bottom: 0.15rem;\n}\n.player .unbroken {\nwhite-space: nowrap;\n}\n.player .term {\nborder-bottom: 2px dotted var(--hw);\ncursor: help;\n}\n.player .legend {\ndisplay: flex;\nflex-wrap: wrap;\ngap: 0.6rem 1.4rem;\nmargin: 0.9rem 0 0;\npadding: 0;\nlist-style: none;\nfont-size: 0.82rem;\ncolor: var(--muted);\n}\n.player .legend li {\ndisplay: flex;\ngap: 0.5rem;\nalign-items: center;\n}\n.player .legend .c,\n.player .legend .bar {\nposition: relative;\nflex: none;\nwidth: 1.6rem;\nheight: 1.45rem;\nfont-size: 0.72rem;\ncursor: default;\n}\n.player .legend u {\nright: -0.45rem;\ntop: -0.5rem;\nfont-size: 0.55rem;\nline-height: 0.85rem;\nmin-width: 0.85rem;\n}\n.player .legend .bar {\ninset: auto;\nwidth: 4px;\n}\n.player .ask {\nbackground: var(--panel);\nborder-radius: 0.6rem;\npadding: 0.7rem 1rem 0.8rem;\nmargin: 0.2rem 0 0.8rem;\nmax-width: 52rem;\n}\n.player .ask div {\ndisplay: flex;\nflex-wrap: wrap;\ngap: 0.5rem;\nmargin: 0.5rem 0 0.1rem;\n}\n.player .ask button {\nborder: 1.5px solid var(--muted);\nborder-radius: 0.5rem;\npadding: 0.3rem 0.9rem;\nbackground: var(--paper);\nfont-weight: 600;\n}\n.player .ask p {\nmargin: 0.2rem 0 0;\n}\n.player .ask button.other {\nbackground: var(--accent);\nborder-color: var(--accent);\ncolor: var(--paper);\n}\n.player .ask button.right {\nborder-color: var(--good);\ncolor: var(--good);\n}\n.player .ask button.wrong {\nborder-color: var(--gone);\ncolor: var(--gone);\n}\n.player .deck {\ndisplay: contents;\n}\n.player .controls {\nposition: sticky;\nbottom: 0;\nz-index: 4;\nbackground: var(--paper);\ndisplay: flex;\ngap: 0.55rem;\nalign-items: center;\n}\n.player .controls button {\nborder: 1px solid var(--line);\nbackground: var(--panel);\nborder-radius: 0.5rem;\npadding: 0.42rem 1rem;\nfont-weight: 650;\nwhite-space: nowrap;\n}\n.player .controls button.next {\nbackground: var(--accent);\nborder-color: var(--accent);\ncolor: var(--paper);\n}\n.player .play {\nmin-width: 6.6rem;\n}\n.player .play::before {\ncontent: \"\";\ndisplay: inline-block;\nwidth: 0.7em;\nheight: 0.75em;\nmargin-right: 0.45em;\nbackground: currentColor;\nclip-path: polygon(0 0, 100% 50%, 0 100%);\n}\n.player.playing .play::before {\nbackground: linear-gradient(to right, currentColor 35%, transparent 0 65%, currentColor 0);\nclip-path: none;\n}\n.player .controls button:disabled {\nopacity: 0.45;\ncursor: default;\n}\n.player .track {\nflex: 1;\nposition: relative;\npadding-bottom: 0.55rem;\nmin-width: 6rem;\n}\n.player .track input {\nwidth: 100%;\nmargin: 0;\ndisplay: block;\naccent-color: var(--accent);\nheight: 1.6rem;\n}\n.player .track i {\nposition: absolute;\nbottom: 0;\nwidth: 3px;\nheight: 0.5rem;\nmargin-left: -1.5px;\nborder-radius: 1px;\nbackground: var(--muted);\nleft: calc(8px + var(--at) * (100% - 16px));\n}\n.player .track i.key {\nbackground: var(--gone);\nheight: 0.7rem;\nbottom: -0.2rem;\n}\n.player .whole {\nposition: relative;\npadding-top: 0.6rem;\nfont-size: 0.78rem;\ncolor: var(--muted);\n}\n.player .whole > div {\ndisplay: flex;\nalign-items: center;\ngap: 0.8rem;\n}\n.player .whole > div > span {\nflex: 0 0 calc(var(--label) - 0.8rem);\ntext-align: right;\nline-height: 1.2;\n}\n.player .whole svg {\nflex: 1;\nmin-width: 0;\nheight: 0.85rem;\nmargin: 1px 0;\ndisplay: block;\ncursor: pointer;\nbackground: var(--panel);\n}\n.player .whole .key {\ndisplay: flex;\nflex-wrap: wrap;\ngap: 0.2rem 1rem;\nmargin: 0 0 0.5rem;\npadding: 0;\nlist-style: none;\n}\n.player .whole .key svg {\ndisplay: inline-block;\nwidth: 0.85rem;\nmargin: 0 0.3rem 0 0;\nvertical-align: -0.15rem;\ncursor: default;\n}\n.player .whole .tall svg {\nheight: 2.6rem;\nmargin: 3px 0;\n}\n.player .whole .axis div {\nflex: 1;\ndisplay: flex;\njustify-content: space-between;\nfont-variant-numeric: tabular-nums;\n}\n.player .whole .cursor {\nposition: absolute;\nbottom: 1.2rem;\nwidth: 2px;\nbackground: var(--ink);\npointer-events: none;\nmargin-left: -1px;\n}\n.player .whole .isr {\nfill: color-mix(in srgb, var(--accent) 45%, var(--paper));\n}\n.player .whole .elr {\nfill: color-mix(in srgb, var(--hw) 40%, var(--paper));\n}\n.player .whole .lead {\nfill: var(--ec);\n}\n.player .whole .off {\nfill: var(--gone);\n}\n.player .whole .hit {\nfill: var(--hw);\nopacity: 0.5;\n}\n.player .whole .sent {\nfill: var(--line);\n}\n.player .whole .acked {\nfill: var(--accent);\n}\n.player .whole .gone {\nfill: var(--gone);\n}\n.player .whole .late {\nfill: var(--e2);\n}\n.player .life {\nborder-top: 1px solid var(--line);\nmargin-top: 0.9rem;\npadding-top: 0.7rem;\n}\n.player .life {\ndisplay: grid;\ngrid-template-columns: auto 1fr;\ngap: 0 0.8rem;\n}\n.player .life > svg {\ngrid-area: 2 / 1;\n}\n.player .life svg text {\nfont: 600 0.72rem system-ui, sans-serif;\nfill: var(--muted);\ntext-anchor: middle;\n}\n.player .life svg line {\nstroke: var(--line);\nstroke-width: 2;\n}\n.player .life svg .told {\nstroke: var(--accent);\n}\n.player .life svg circle {\nfill: var(--accent);\n}\n.player .life svg .loss {\nfill: var(--gone);\n}\n.player .life h3 {\ngrid-column: 1 / -1;\nmargin: 0 0 0.3rem;\nfont-size: 1rem;\ndisplay: flex;\njustify-content: space-between;\n}\n.player .life ol {\ngrid-area: 2 / 2;\nlist-style: none;\nmargin: 0;\npadding: 18px 0 0;\nfont-size: 0.92rem;\n}\n.player .life li button {\ndisplay: flex;\ngap: 0.9rem;\ntext-align: left;\nwidth: 100%;\npadding: 0.18rem 0.3rem;\nborder-radius: 0.3rem;\n}\n.player .life li button:hover {\nbackground: var(--panel);\n}\n.player .life li button.future {\ncolor: var(--muted);\n}\n.player .life time {\nflex: 0 0 4.5rem;\ntext-align: right;\ncolor: var(--muted);\nfont-variant-numeric: tabular-nums;\n}\n.player details {\nfont-size: 0.88rem;\nmargin-top: 0.8rem;\ncolor: var(--muted);\n}\n.player details summary {\ncursor: pointer;\npadding: 0.25rem 0;\n}\n.player dl {\ndisplay: grid;\ngrid-template-columns: auto 1fr;\ngap: 0.45rem 1.4rem;\nmargin: 0.6rem 0 0;\n}\n.player dt {\ncolor: var(--ink);\nfont-weight: 600;\n}\n.player dd {\nmargin: 0;\n}\n.player .tip {\nposition: absolute;\nz-index: 9;\nmax-width: min(22rem, 90%);\nbackground: var(--ink);\ncolor: var(--paper);\nborder-radius: 0.5rem;\npadding: 0.6rem 0.8rem;\nfont-size: 0.88rem;\nline-height: 1.4;\nbox-shadow: 0 4px 18px rgb(0 0 0 / 0.25);\n}\n@media (max-width: 640px) {\n.player {\npadding: 0.8rem 0.7rem;\n--label: 100%;\n}\n.player .row {\nflex-direction: column;\n}\n.player .who {\npadding: 0.5rem 0 0;\nwidth: max-content;\ndisplay: block;\n}\n.player .who div {\ndisplay: inline-flex;\nmargin-right: 0.4rem;\n}\n.player .faults:empty {\ndisplay: none;\n}\n.player .who .pill {\ndisplay: inline-block;\nmargin: 0;\n}\n.player .lane {\npadding-top: 0.7rem;\n}\n.player .lane:has(.bar span) {\npadding-top: 1.55rem;\n}\n.player .lane .bar:has(span) {\ntop: 0.7rem;\n}\n.player .ruler .who {\npadding: 0.3rem 0 0;\nline-height: 1;\n}\n.player .ruler .lane {\npadding-top: 0;\n}\n.player .say {\nfont-size: 1rem;\nmin-height: 8rem;\n}\n.player .controls {\norder: 1;\n}\n.player :is(.say, .ask) {\nscroll-margin-bottom: 7rem;\n}\n.player dl {\ndisplay: block;\n}\n.player dd {\nmargin: 0 0 0.6rem;\n}\n.player .controls {\npadding: 0.5rem 0;\nflex-wrap: wrap;\n}\n.player .whole > div {\ndisplay: block;\n}\n.player .whole > div > span {\ntext-align: left;\n}\n.player .whole svg {\nwidth: 100%;\n}\n.player .track {\norder: -1;\nflex-basis: 100%;\n}\n.player .controls button {\nflex: 1;\npadding-inline: 0.5rem;\n}\n}\n@media (prefers-reduced-motion: reduce) {\n.player * {\nanimation: none !important;\ntransition: none !important;\n}\n}\n.player .map {\n--high: 1.65rem;\n--wide: max(var(--high), var(--letters) * var(--high) * 0.33 + 0.35rem);\n--edge: color-mix(in srgb, var(--muted) 55%, var(--paper));\n--ec: var(--e0);\nposition: relative;\ndisplay: flex;\nalign-items: center;\ngap: 0.6rem 2.6rem;\nmargin-bottom: 0.7rem;\nline-height: 1.25;\n}\n.player .map.crowded { --high: 1.35rem; }\n.map :is(.clients, .sites) { display: grid; grid-template-columns: minmax(0, 1fr); gap: 0.5rem; min-width: 0; }\n.map .clients { flex: 1 1 0; }\n.map .sites { flex: 2.9 1 0; }\n.map .place {\ndisplay: flex;\nflex-wrap: wrap;\nalign-items: center;\ngap: 0.4rem;\npadding: 0.45rem 2.9rem 0.65rem 0.7rem;\nborder-radius: 0.9rem;\nbackground: color-mix(in srgb, var(--accent) 8%, var(--paper));\n}\n.map strong { margin: 0 auto 0 0.2rem; color: var(--muted); }\n.map .node {\npadding: 0.25rem 0.5rem 0.35rem;\nborder: 1.5px solid var(--edge);\nborder-radius: 0.6rem;\nbackground: var(--paper);\ncolor: var(--ink);\ntransition: background 0.3s;\n}\n.map :is(.is-broker, .is-target) { flex: 1 0 100%; min-width: 0; }\n.map :is(.is-controller, .is-mirror) { padding: 0.15rem 0.7rem; border-radius: 1rem; }\n.map .name { display: flex; justify-content: space-between; align-items: baseline; gap: 0.5rem; font-size: 0.9rem; white-space: nowrap; }\n.map .name > * { overflow: hidden; text-overflow: ellipsis; }\n.map .name b { flex: none; max-width: 100%; }\n.map small { font-size: 0.8rem; color: var(--muted); }\n.map .zone { margin-right: auto; padding: 0 0.4rem; border: 1px solid var(--edge); border-radius: 0.6rem; color: var(--muted); font-size: 0.75rem; }\n.map .is-controller .zone { margin: 0; }\n.map small:empty { display: none; }\n.map .place:has(.is-controller + .is-controller) strong { flex-basis: 100%; }\n.map .is-controller:not([data-role=\"\"]) { flex: 1 1 0; padding-inline: 0.2rem; }\n.map .is-controller:not([data-role=\"\"]) .name { flex-direction: column; align-items: center; gap: 0; font-size: min(0.9rem, 2.9vw); }\n@media (min-width: 761px) {\n.map .assigned .name { flex-direction: column; gap: 0; min-height: 2.15rem; }\n.map .assigned small { white-space: normal; }\n}\n.map :is([data-role=\"leader\"], [data-role=\"active\"])[data-health=\"running\"] { border-color: var(--e0); box-shadow: 0 0 0 1px var(--e0); }\n.map :is([data-role=\"leader\"], [data-role=\"active\"]) small { color: var(--e0); font-weight: 650; }\n.map :is([data-role=\"believes\"], .waits, .node:not([data-health=\"running\"])) small { color: var(--loss); font-weight: 650; }\n.map .node:not([data-health=\"running\"]) { border-style: dashed; }\n.map .node:is([data-health=\"dark\"], [data-health=\"stopped\"]) {\n--paper: #3a414b;\n--panel: var(--paper);\n--ink: #ffffff;\n--muted: #b9c0ca;\n--loss: #ffd479;\n}\n.map .node[data-health=\"dark\"] { --paper: #07080a; }\n@media (prefers-color-scheme: dark) {\n.map .node { --paper: #262d38; }\n.map .node[data-health=\"stopped\"] { --paper: #14171c; }\n}\n.map .slots { display: grid; grid-template-columns: repeat(auto-fill, var(--wide)); grid-auto-rows: var(--high); gap: 3px; margin-top: 0.2rem; }\n.map .chip {\nposition: relative;\ndisplay: grid;\nplace-content: center;\nborder: 1.5px solid transparent;\nborder-radius: 0.3rem;\nbackground: var(--ec);\ncolor: var(--on);\nfont-size: calc(var(--high) * 0.52);\nfont-style: normal;\nfont-weight: 650;\n}\n.map .chip.is-gone { border: 1.5px dashed var(--edge); background: none; color: var(--muted); text-decoration: line-through; }\n.map .chip.is-lost { background: var(--gone); }\n.map .chip.flight {\nposition: absolute;\ninset: 0 auto auto 0;\nwidth: var(--wide);\nheight: var(--high);\noffset-rotate: 0deg;\nbox-shadow: 0 0 0 2px var(--paper), 0 3px 9px rgb(0 0 0 / 0.45);\npointer-events: none;\n}\n.map .chip.flight:not(.is-record) { width: var(--high); border-radius: 50%; }\n.map .chip.is-ack { background: var(--good); }\n.map .chip.flight.is-request { border: 1.5px dashed var(--ec); background: var(--paper); color: transparent; }\n.map .chip.flight.is-request::after { content: \"?\"; position: absolute; inset: 0; display: grid; place-content: center; color: var(--ink); }\n.map .wires, .map svg { position: absolute; inset: 0; width: 100%; height: 100%; overflow: visible; pointer-events: none; }\n.map .wire { color: var(--edge); fill: currentColor; }\n.map .wire :first-child { fill: none; stroke: currentColor; stroke-width: 2; }\n.map :is(.is-slow, .is-flaky) { color: var(--loss); stroke-dasharray: 6 4; }\n.map .wires span.is-open { border-color: var(--edge); color: var(--muted); font-weight: 400; }\n.map .is-cut { color: var(--gone); stroke-dasharray: 2 6; }\n.map .wires span {\nposition: absolute;\ntranslate: -50% -50%;\npadding: 0 0.2rem;\nborder: 1px solid;\nborder-radius: 0.5rem;\nbackground: var(--paper);\nfont-size: 0.68rem;\nfont-weight: 650;\nwhite-space: nowrap;\n}\n.player .stage { display: flex; flex-direction: column; }\n.player :is(.pictures, .telling) { display: contents; }\n.player .closeup { order: 2; padding-top: 0.4rem; border-top: 1px solid var(--line); }\n.player .closeup h3 { margin: 0; color: var(--muted); font-size: 0.8rem; }\n.player .stage > .life { order: 3; }\n@media (min-width: 1200px) {\nbody:has(.player.lesson) { max-width: 84rem; }\n.player.lesson .stage { display: grid; grid-template-columns: minmax(0, 1fr) 22rem; column-gap: 1.6rem; align-items: start; }\n.player.lesson .pictures { display: flex; flex-direction: column; }\n.player.lesson .telling { display: block; }\n.player.lesson .telling { position: sticky; top: 0.6rem; }\n.player.lesson .text { font-size: 1.25rem; line-height: 1.4; }\n.player.lesson .faults { order: 0; flex: 1; }\n.player.lesson .head { margin-bottom: 0.7rem; }\n}\n@media (min-width: 1800px) and (min-height: 900px) {\nhtml:has(.player.lesson) { font-size: 130%; }\n}\n@media (max-width: 640px) {\n.player .deck { display: flex; flex-direction: column; position: sticky; bottom: 0; z-index: 4; order: 4; border-top: 1px solid var(--line); background: var(--paper); }\n.player .deck .say { min-height: 0; max-height: 30vh; margin: 0; padding-top: 0.3rem; overflow-y: auto; }\n}\n@media (max-width: 760px) {\n.player .map { --high: 1.3rem; flex-direction: column; align-items: stretch; padding-left: 0.8rem; }\n.player .map.crowded { --high: 1.15rem; }\n.map :is(.clients, .sites) { flex: none; gap: 0.3rem; }\n.map .clients { margin-left: 0.4rem; }\n.map .place { gap: 0.3rem; padding: 0.3rem 2.3rem 0.45rem 0.4rem; }\n.map .node { padding-inline: 0.3rem; }\n.map .slots { gap: 1px; }\n.map .chip { font-size: calc(var(--high) * 0.62 - min(var(--letters), 3) * 0.04rem); }\n}\n.player .groups { order: 1; }\n.player .group { padding: 0.4rem 0 0.2rem; border-top: 1px solid var(--line); }\n.player .group h3 { margin: 0 0 0.3rem; color: var(--muted); font-size: 0.8rem; }\n.group .partition { display: grid; grid-template-columns: 13rem minmax(0, 1fr); column-gap: 0.8rem; margin-bottom: 0.3rem; }\n.group .owners { grid-row: span 2; display: flex; flex-wrap: wrap; gap: 0.1rem 0.4rem; align-items: baseline; align-content: start; font-size: 0.9rem; }\n.group .owners span { font-weight: 650; }\n.group :is(em, .warn) { color: var(--loss); font-size: 0.85rem; font-style: normal; font-weight: 650; }\n.group .member { padding: 0 0.45rem; border-radius: 0.7rem; background: var(--ec); color: var(--on); font-size: 0.8rem; }\n.group .progress { position: relative; height: 0.95rem; margin: 0.25rem 3px 0 0; border-bottom: 1px solid var(--line); }\n.group .progress i { position: absolute; inset-block: 0; background: var(--tone); }\n.group .progress :is(.is-skipped, .is-exhausted, .is-reprocessed, .is-commit) { min-width: 3px; }\n.group .progress .is-commit { inset-block: -0.25rem; }\n.group .is-written { --tone: var(--line); }\n.group .is-passed { --tone: var(--accent); }\n.group .is-commit { --tone: var(--ink); }\n.group :is(.is-skipped, .is-exhausted) { --tone: var(--gone); }\n.group .is-reprocessed { --tone: #e69f00; }\n.group :is(.numbers, .idle) { display: flex; flex-wrap: wrap; gap: 0 0.9rem; margin: 0.2rem 0 0; color: var(--muted); font-size: 0.8rem; }\n.group .numbers span::before { content: \"\"; display: inline-block; width: 0.65em; height: 0.75em; margin-right: 0.3em; background: var(--tone); }\n.group .numbers .is-commit::before { width: 3px; }\n.group .numbers :is(.is-skipped, .is-exhausted, .is-reprocessed) { color: var(--ink); font-weight: 650; }\n@media (max-width: 640px) {\n.group .partition { display: block; }\n}\n.player .tables { order: 1; }\n.tables table { width: auto; margin-bottom: 0.6rem; font-size: 0.9rem; }\n.tables caption { padding-bottom: 0.2rem; color: var(--muted); font-size: 0.8rem; font-weight: 700; text-align: left; white-space: nowrap; }\n.tables :is(th, td) { min-width: 3rem; padding: 0.1rem 0.6rem; border: 1px solid var(--line); text-align: center; }\n@media (max-width: 640px) {\n.tables :is(th, td) { min-width: 0; padding-inline: 0.25rem; font-size: 0.75rem; }\n.tables caption { white-space: normal; }\n}\n.player.lesson {\n--high: 1.9rem;\n--label: 8.6rem;\n--columns: var(--label) minmax(0, 1fr);\n--left: 2rem;\n--right: 3.4rem;\n--inset: 0.6rem;\n}\n.player.lesson .closeup { display: contents; }\n.player.lesson .closeup h3 { display: none; }\n.player.lesson .board { overflow: visible; margin: 0; padding: 0; }\n.player.lesson :is(.controls, .say, .asked) { order: 2; }\n.player.lesson .legend { order: 3; margin-top: 0.5rem; }\n.player.lesson .map { --high: inherit; flex-direction: column; align-items: stretch; gap: 0.4rem; margin: 0 0 0.3rem; padding: 0; }\n.player.lesson .map :is(.clients, .sites) { flex: none; gap: 0.3rem; }\n.player.lesson .map .clients { margin: 0 var(--right) 0 var(--left); }\n.player.lesson .map .clients:not(:has(.node:not([hidden]))) { display: none; }\n.player.lesson .map .place { gap: 0.35rem; margin-left: calc(var(--left) - 0.4rem); padding: 0.3rem var(--right) 0.35rem 0.4rem; }\n.player.lesson .map strong { font-size: 0.8rem; }\n.player.lesson .map :is(.is-producer, .is-broker, .is-consumer, .is-target) { position: relative; display: grid; grid-template-columns: var(--columns); align-items: center; padding: 0.1rem var(--inset); }\n.player.lesson :is(.is-producer, .is-broker, .is-consumer, .later) > .name { display: flex; flex-direction: column; align-items: start; gap: 0; min-height: 0; font-size: 0.9rem; line-height: 1.2; white-space: normal; }\n.player.lesson .name small { color: var(--muted); font-size: 0.75rem; }\n.player.lesson .name:last-child, .player.lesson .node:not(:has(.row)) .name { grid-column: 1 / -1; flex-direction: row; align-items: baseline; gap: 0.6rem; }\n.player.lesson .node.is-target:has(.slots) .name { grid-column: 1; }\n.player.lesson .slots { grid-template-columns: repeat(auto-fill, var(--c)); margin: 0.2rem 0 0.2rem 5px; }\n.player.lesson .row { display: contents; }\n.player.lesson .who { position: static; grid-column: 1; width: auto; padding: 0; background: none; font-size: 0.72rem; line-height: 1.15; }\n.player.lesson .who b { font-size: 0.8rem; }\n.player.lesson .row:not(.detail, .part, .ruler) .who { display: none; }\n.player.lesson .lane { grid-column: -2; grid-auto-rows: var(--high); min-height: calc(var(--high) + 0.6rem); padding: 0.35rem 0 0.25rem 5px; border: 0; background: none; }\n.player.lesson .lane:has(.bar span) { padding-top: 0.85rem; }\n.player.lesson .lane .bar { top: 0.2rem; }\n.player.lesson .lane .bar span { top: 0; bottom: auto; margin-top: -0.1rem; background: var(--paper); line-height: 1; }\n.player.lesson .lane .bar.lso span { top: calc(100% - 0.15rem); z-index: 1; background: var(--paper); }\n.player.lesson .detail .lane { grid-auto-rows: 1.55rem; min-height: 1.9rem; padding-block: 0.15rem; }\n.player.lesson .ruler { display: grid; grid-template-columns: var(--columns); flex: 1 0 100%; width: auto; min-width: 0; margin-top: -0.2rem; padding-inline: calc(var(--inset) + 1.5px); }\n.player.lesson .ruler .lane { grid-auto-rows: 0.9rem; min-height: 0; padding-block: 0; }\n.player.lesson .ruler .who { justify-content: center; }\n.player .timer { display: flex; align-items: center; gap: 0.25rem; color: var(--loss); font-size: 0.72rem; font-weight: 650; white-space: nowrap; }\n.player .timer:empty { display: none; }\n.player .timer::before { content: \"\"; flex: none; width: 0.85rem; height: 0.85rem; border: 1.5px solid; border-radius: 50%; background: conic-gradient(currentColor calc(var(--part) * 1turn), transparent 0); }\nb.named:not(.member) { color: var(--ec); }\n.player.lesson .node:is([data-health=\"dark\"], [data-health=\"stopped\"]) b.named { color: inherit; }\n@media (max-width: 640px) {\n.player.lesson { --high: 1.4rem; --columns: minmax(0, 1fr); --left: 0.9rem; --right: 1.5rem; --inset: 0.2rem; }\nmain > .player.lesson { margin-inline: -0.5rem; padding: 0.3rem 0 0; border: 0; }\n.player.lesson .map { gap: 0.25rem; }\n.player.lesson .map .place { gap: 0.2rem; margin-left: calc(var(--left) - 0.2rem); padding: 0.2rem var(--right) 0.2rem 0.2rem; }\n.player.lesson .map .place:not(:has(.is-controller:not([hidden]), .is-mirror)):only-child strong { display: none; }\n.player.lesson :is(.is-producer, .is-broker, .is-consumer, .later) > .name { flex-direction: row; justify-content: start; align-items: baseline; gap: 0.5rem; padding-left: 5px; font-size: 0.78rem; white-space: nowrap; }\n.player.lesson .name small, .player .timer { font-size: 0.7rem; }\n.player.lesson .name .timer { align-self: center; }\n.player.lesson .lane { min-height: calc(var(--high) + 0.2rem); padding: 0.1rem 0 0.1rem 5px; }\n.player.lesson .lane:has(sup, u), .player.lesson .sends .lane { padding-top: 0.55rem; }\n.player.lesson .lane:has(.bar span) { padding-top: 0.85rem; }\n.player.lesson .r u { top: -0.75rem; right: -0.2rem; scale: 0.8; }\n.player.lesson .c sup { top: -0.65rem; line-height: 0.65rem; }\n.player.lesson .map .wires span { padding: 0 1px; font-size: 0.6rem; }\n.player.lesson .who { padding-left: 5px; }\n.player.lesson .ruler { position: relative; }\n.player.lesson .ruler .who { position: absolute; left: 100%; padding: 0; font-size: 0.55rem; white-space: nowrap; }\n.player.lesson .tabs button { padding: 0.15rem 0.6rem; font-size: 0.78rem; }\n.player.lesson .faults { font-size: 0.75rem; }\n.player.lesson .controls { order: 3; }\n.player.lesson .say { padding-bottom: 0.1rem; font-size: 0.92rem; line-height: 1.35; }\n.player.lesson .controls { flex-wrap: nowrap; padding: 0.25rem 0; }\n.player.lesson .controls button { flex: none; }\n.player.lesson .track { order: 0; flex-basis: 0; flex-grow: 1; }\n.player.lesson .ask { margin: 0.2rem 0; padding: 0.35rem 0.6rem; font-size: 0.88rem; line-height: 1.3; }\n.player.lesson .ask div { gap: 0.3rem; margin-top: 0.3rem; }\n.player.lesson .ask button { padding: 0.2rem 0.5rem; }\n}\n</style>\n<script type=\"application/json\" id=\"player-words\">{\"words\":{\"en\":{\"acked\":\"Record {0} was acknowledged to {1}.\",\"active\":\"active\",\"back\":\"Back\",\"back1\":\"Record {0} was written again.\",\"begins\":\"Broker {0} begins to lead, in epoch {1}.\",\"behind\":\"not in sync\",\"believes\":\"believes that it leads\",\"board\":\"Logs of {0}, offsets {1} to {2}\",\"broker\":\"Broker {0}\",\"cAcked\":\"acknowledged\",\"cGone\":\"last copy lost\",\"cLate\":\"latency\",\"cLead\":\"leader, in the colour of its epoch\",\"cOff\":\"stopped or without power\",\"close\":\"Close\",\"commit\":\"committed\",\"commits\":\"{0} committed offset {1}.\",\"compacted\":\"compacted\",\"consumer\":\"Consumer\",\"controller\":\"Controller\",\"copied\":\"Broker {0} copied {1}, at offset {2}.\",\"covered\":\"The high watermark of the leader, broker {0}, passed record {1}: it is committed.\",\"cut\":\"cut\",\"dBatches\":\"Batches\",\"dBatchesSay\":\"size in bytes\",\"dIndex\":\"Offset index\",\"dIndexSay\":\"byte in the segment\",\"dSeconds\":\"in seconds\",\"dSegments\":\"Segments\",\"dSegmentsSay\":\"file and size\",\"dStorage\":\"Where they are\",\"dTimeIndex\":\"Time index\",\"dTimestamps\":\"Timestamps\",\"dark\":\"no power\",\"deleted\":\"Record {0} was deleted.\",\"deposed\":\"{0} is no longer the active controller.\",\"diskReplaced\":\"lost with its replaced disk\",\"divergingEpoch\":\"truncated to a diverging epoch\",\"elected\":\"{0} became the active controller.\",\"elr\":\"may lead (ELR)\",\"end\":\"The end of the run.\",\"epoch\":\"epoch {0}\",\"expired\":\"expired\",\"failed\":\"{1} failed to send record {0}: {2}.\",\"failedover\":\"The clients move to the second cluster.\",\"fault\":\"Fault: {0}.\",\"faults\":\"faults\",\"fetch\":\"fetch\",\"flaky\":\"flaky\",\"flushed\":\"Broker {0} has the records below offset {1} on its disk.\",\"flushedAndLost\":\"lost with power although flushed\",\"follower\":\"follower\",\"follows\":\"Broker {0} begins to follow broker {1}.\",\"forgot\":\"Broker {0} does not know any more whether the records from offset {1} on are committed.\",\"gCommitted\":\"committed {0}\",\"gElsewhere\":\"has none of these\",\"gEnd\":\"end {0}\",\"gExhausted\":\"out of deliveries {0}\",\"gFurthest\":\"furthest {0}\",\"gGroup\":\"Consumer group {0}\",\"gIdle\":\"has no partition\",\"gMoreRunning\":\"and {0} more running\",\"gMoreStopped\":\"and {0} more stopped\",\"gNobody\":\"no owner\",\"gPart\":\"({0} of {1} partitions)\",\"gPosition\":\"next to process {0}\",\"gReprocessed\":\"reprocessed offset {0}\",\"gShare\":\"Share group {0}\",\"gSkipped\":\"skipped offset {0}\",\"gStart\":\"start offset {0}\",\"gTopic\":\": reads {1} topics, and only {0} is shown\",\"gone\":\"Broker {0} does not have {1} any more: {2}.\",\"goneBoth\":\"Broker {0} does not have {1} and some earlier and later records any more: {2}.\",\"goneEarlier\":\"Broker {0} does not have {1} and some earlier records any more: {2}.\",\"goneLater\":\"Broker {0} does not have {1} and some later records any more: {2}.\",\"group\":\"group {0}\",\"halted\":\"{0} stopped.\",\"haltedDark\":\"{0} lost power.\",\"harmed\":\"offsets harmed in this way: {0}\",\"healed\":\"The fault is over: {0}.\",\"highWatermark\":\"truncated to the high watermark\",\"hw\":\"high watermark\",\"inCache\":\"page cache\",\"insync\":\"in sync\",\"introduced\":\"{0} ({1})\",\"isolated\":\"cut off\",\"isr\":\"In-sync replicas: {0}.\",\"keys\":\"Keys and terms\",\"keysText\":\"← and → go from step to step, with Shift from change to change. Tab, then the arrow keys, move between records; Enter shows the life of one.\",\"lAborted\":\"Its transaction was aborted: consumers with isolation.level=read_committed skip it.\",\"lAck\":\"Acknowledged.\",\"lAgain\":\"Processed more than once.\",\"lDeleted\":\"Deleted on purpose.\",\"lDisk\":\"Also on the disk, not only in memory.\",\"lDone\":\"Committed: every in-sync replica has it.\",\"lEpoch\":\"Written in epoch {0}: every leader epoch has its colour.\",\"lFailed\":\"Sending it failed.\",\"lGhost\":\"The broker had this record and does not have it any more.\",\"lHw\":\"An older high watermark: a follower learns the new one with its next fetch.\",\"lLost\":\"Lost: no broker has it.\",\"lLso\":\"The last stable offset: consumers with isolation.level=read_committed read up to here.\",\"lMarker\":\"The end of a transaction: ✓ committed, ✗ aborted.\",\"lMoved\":\"The offset of a record, if it differs from the record's number above it.\",\"lNumbered\":\"The records of producer 2 are numbered from 1000000.\",\"lOpen\":\"Not committed yet: consumers cannot read it.\",\"lOpenTx\":\"Part of a transaction that is still open.\",\"lProducer\":\"Record {1} of producer 2.\",\"lSkipped\":\"Skipped: no member of the group processes it.\",\"lTombstone\":\"A tombstone: it deletes its key.\",\"lUnaware\":\"This broker does not know yet that it is committed.\",\"lWait\":\"Sent, not acknowledged.\",\"lag\":\"late {0} of {1} s\",\"latency\":\"p99 latency, 1 to {0} ms\",\"leader\":\"leader\",\"leads\":\"Broker {0} became the leader, in epoch {1}{2}.\",\"learned\":\"Broker {0} learned that the records below offset {1} are committed.\",\"life\":\"Record {0}\",\"logStart\":\"log start\",\"logs\":\"The logs\",\"lost\":\"The last copy of record {0} is lost.\",\"lso\":\"last stable offset\",\"many\":\"records {0}\",\"map\":\"Map of the cluster\",\"marker\":\"the end of a transaction\",\"metadataChanged\":\"{0}: leader {1}, ISR {2}\",\"metadataElected\":\"Controller {0} is elected\",\"metadataEpoch\":\"quorum epoch\",\"metadataFenced\":\"Broker {0} is fenced\",\"metadataLog\":\"The metadata log: the decisions that matter here, oldest first\",\"metadataRecord\":\"record\",\"mirror\":\"MirrorMaker\",\"mirrored\":\"MirrorMaker copied record {0} to the second cluster.\",\"missing\":\"The second cluster does not have record {0}.\",\"moment\":\"Moment\",\"more\":\"and {0} more changes\",\"next\":\"Next\",\"no\":\"Not quite. Continue, and see why.\",\"noack\":\"{1} does not wait for a response to record {0}.\",\"nobody\":\"The partition has no leader.\",\"offset\":\"offset\",\"on\":\"on broker {0}\",\"onDisk\":\"flushed to the disk\",\"one\":\"record {0}\",\"onlyMirrored\":\"The first cluster no longer has record {0}.\",\"other\":\"Now watch: {0}\",\"others\":\"other records\",\"outOfRange\":\"truncated as out of range\",\"overdue\":\"late {0} s > {1} s\",\"owns\":\"{0} now owns {1}.\",\"ownsNothing\":\"{0} owns no partition now.\",\"ownsNothingOfTopic\":\"{0} owns no partition of topic {2} now.\",\"ownsOfTopic\":\"In topic {2}, {0} now owns {1}.\",\"part\":\"only a part of offsets 0–{0}\",\"partition\":\"Partition {0}\",\"pause\":\"Pause\",\"paused\":\"paused\",\"perSecond\":\"records sent and acknowledged, 0 to {0} a second\",\"play\":\"Play\",\"power\":\"Broker {0} lost power.\",\"powerLoss\":\"lost with power\",\"producer\":\"Producer\",\"reached\":\"The high watermark of the leader, broker {0}, reached offset {1}.\",\"read\":\"{0} read {1}.\",\"reader\":\"C\",\"readsFrom\":\"reads {0}\",\"readthere\":\"{0} read record {1} from the second cluster.\",\"redirected\":\"The second cluster acknowledged record {0}.\",\"restart\":\"lost at a restart\",\"restarted\":\"{0} started again.\",\"s\":\"{0} s\",\"sends\":\"records sent\",\"sendsTo\":\"sends to {0}\",\"sent\":\"{1} sent record {0}.\",\"shop\":\"Shop\",\"short\":\"In short\",\"skipped\":\"{0} skipped record {1}.\",\"slow\":\"slow\",\"source\":\"First cluster\",\"stable\":\"Consumers with isolation.level=read_committed can read up to offset {0}.\",\"standby\":\"standby\",\"start\":\"The run begins.\",\"step\":\"step {0} of {1}\",\"still\":\"still in the ISR\",\"stopped\":\"stopped\",\"stopped1\":\"Broker {0} stopped.\",\"stored\":\"Broker {0} stored {1} at offset {2}.\",\"tableKey\":\"key\",\"tableOfLog\":\"The table that this log stands for\",\"tableValue\":\"latest value\",\"tabs\":\"Run\",\"target\":\"Second cluster\",\"topicDeleted\":\"deleted with the topic\",\"txAborted\":\"The transaction of {0} was aborted: its marker is at offset {1}.\",\"txCommitted\":\"The transaction of {0} was committed: its marker is at offset {1}.\",\"unknown\":\"{1} does not know what became of record {0}: {2}.\",\"unwritten\":\"Record {0} never reaches a log.\",\"up\":\"Broker {0} started.\",\"wasBehind\":\", although it was not in sync\",\"wasEligible\":\": it was an eligible leader replica (ELR)\",\"wasInSync\":\": it was in sync\",\"wasLast\":\": it was the last leader, and no other replica may lead\",\"whole\":\"The whole run\",\"wrote\":\"Broker {0} appended {1} at offset {2}, as the leader.\",\"yes\":\"Correct.\",\"zone\":\"zone {0}\"},\"zh\":{\"acked\":\"{1} 收到了消息 {0} 的确认。\",\"active\":\"活跃\",\"back\":\"上一步\",\"back1\":\"消息 {0} 被重新写入。\",\"begins\":\"Broker {0} 开始担任 Leader（epoch {1}）。\",\"behind\":\"未同步\",\"believes\":\"以为自己是 Leader\",\"board\":\"{0} 的日志，offset {1} 至 {2}\",\"broker\":\"Broker {0}\",\"cAcked\":\"已确认\",\"cGone\":\"最后一个副本已丢失\",\"cLate\":\"延迟\",\"cLead\":\"Leader，颜色表示其 epoch\",\"cOff\":\"已停止或断电\",\"close\":\"关闭\",\"commit\":\"已提交\",\"commits\":\"{0} 提交了 offset {1}。\",\"compacted\":\"被日志压缩清除\",\"consumer\":\"消费者\",\"controller\":\"Controller\",\"copied\":\"Broker {0} 复制了{1}，offset {2}。\",\"covered\":\"Leader Broker {0} 的高水位越过了消息 {1}：它已提交。\",\"cut\":\"断开\",\"dBatches\":\"批次\",\"dBatchesSay\":\"大小（字节）\",\"dIndex\":\"offset 索引\",\"dIndexSay\":\"段内的字节位置\",\"dSeconds\":\"单位：秒\",\"dSegments\":\"日志段\",\"dSegmentsSay\":\"文件和大小\",\"dStorage\":\"消息在哪里\",\"dTimeIndex\":\"时间索引\",\"dTimestamps\":\"时间戳\",\"dark\":\"断电\",\"deleted\":\"消息 {0} 已被删除。\",\"deposed\":\"{0} 不再是活跃 Controller。\",\"diskReplaced\":\"随磁盘更换而丢失\",\"divergingEpoch\":\"在 epoch 分歧处截断\",\"elected\":\"{0} 当选为活跃 Controller。\",\"elr\":\"可当选 (ELR)\",\"end\":\"运行结束。\",\"epoch\":\"epoch {0}\",\"expired\":\"已过期\",\"failed\":\"{1} 发送消息 {0} 失败：{2}。\",\"failedover\":\"客户端切换到目标集群。\",\"fault\":\"故障：{0}。\",\"faults\":\"故障\",\"fetch\":\"拉取\",\"flaky\":\"不稳\",\"flushed\":\"Broker {0} 已把 offset {1} 之前的消息写到磁盘。\",\"flushedAndLost\":\"已刷盘，仍随断电丢失\",\"follower\":\"Follower\",\"follows\":\"Broker {0} 开始从 Broker {1} 同步。\",\"forgot\":\"Broker {0} 不再知道从 offset {1} 起的消息是否已提交。\",\"gCommitted\":\"已提交 {0}\",\"gElsewhere\":\"不负责这些分区\",\"gEnd\":\"末尾 {0}\",\"gExhausted\":\"投递次数用完 {0}\",\"gFurthest\":\"最远处理到 {0}\",\"gGroup\":\"消费组 {0}\",\"gIdle\":\"没有分区\",\"gMoreRunning\":\"另有 {0} 个成员在运行\",\"gMoreStopped\":\"另有 {0} 个成员已停止\",\"gNobody\":\"无人负责\",\"gPart\":\"（{1} 个分区中的 {0} 个）\",\"gPosition\":\"下一条待处理 {0}\",\"gReprocessed\":\"重复处理的 offset {0}\",\"gShare\":\"共享组 {0}\",\"gSkipped\":\"漏掉的 offset {0}\",\"gStart\":\"起始 offset {0}\",\"gTopic\":\"：共读取 {1} 个 Topic，这里只显示 {0}\",\"gone\":\"Broker {0} 上的{1} 没有了：{2}。\",\"goneBoth\":\"Broker {0} 上的{1} 以及前后的一些消息没有了：{2}。\",\"goneEarlier\":\"Broker {0} 上的{1} 以及更早的一些消息没有了：{2}。\",\"goneLater\":\"Broker {0} 上的{1} 以及之后的一些消息没有了：{2}。\",\"group\":\"消费组 {0}\",\"halted\":\"{0} 停止运行。\",\"haltedDark\":\"{0} 断电。\",\"harmed\":\"同样出问题的 offset：{0}\",\"healed\":\"故障结束：{0}。\",\"highWatermark\":\"截断到高水位\",\"hw\":\"高水位\",\"inCache\":\"页缓存\",\"insync\":\"同步\",\"introduced\":\"{0}（{1}）\",\"isolated\":\"已断网\",\"isr\":\"同步副本：{0}。\",\"keys\":\"按键与术语\",\"keysText\":\"← 和 → 在步骤之间移动，加 Shift 则逐个变化移动。按 Tab 后用方向键在消息之间移动，按 Enter 查看一条消息的经历。\",\"lAborted\":\"它的事务已中止：使用 isolation.level=read_committed 的消费者会跳过它。\",\"lAck\":\"已确认。\",\"lAgain\":\"被重复处理。\",\"lDeleted\":\"被有意删除。\",\"lDisk\":\"不仅在内存中，也在磁盘上。\",\"lDone\":\"已提交：每个同步副本都有它。\",\"lEpoch\":\"在 epoch {0} 中写入：每个 Leader epoch 都有自己的颜色。\",\"lFailed\":\"发送失败。\",\"lGhost\":\"该 Broker 曾有这条消息，现在没有了。\",\"lHw\":\"较旧的高水位：Follower 下一次拉取时才知道新的高水位。\",\"lLost\":\"已丢失：所有 Broker 上都没有。\",\"lLso\":\"LSO：使用 isolation.level=read_committed 的消费者读到这里为止。\",\"lMarker\":\"事务的结束：✓ 已提交，✗ 已中止。\",\"lMoved\":\"消息的 offset，仅在与上方的消息编号不同时标出。\",\"lNumbered\":\"生产者 2 的消息从 1000000 开始编号。\",\"lOpen\":\"尚未提交：消费者还读不到。\",\"lOpenTx\":\"属于一个尚未结束的事务。\",\"lProducer\":\"生产者 2 的消息 {1}。\",\"lSkipped\":\"被跳过：消费组里没有成员处理它。\",\"lTombstone\":\"墓碑消息：表示删除这个 key。\",\"lUnaware\":\"这个 Broker 还不知道它已提交。\",\"lWait\":\"已发送，尚未确认。\",\"lag\":\"落后 {0} / {1} 秒\",\"latency\":\"p99 延迟，1 至 {0} 毫秒\",\"leader\":\"Leader\",\"leads\":\"Broker {0} 成为 Leader（epoch {1}）{2}。\",\"learned\":\"Broker {0} 得知 offset {1} 之前的消息已提交。\",\"life\":\"消息 {0}\",\"logStart\":\"日志起点\",\"logs\":\"日志\",\"lost\":\"消息 {0} 的最后一份副本没有了。\",\"lso\":\"LSO\",\"many\":\"消息 {0}\",\"map\":\"集群示意图\",\"marker\":\"事务的结束标记\",\"metadataChanged\":\"{0}：Leader {1}，ISR {2}\",\"metadataElected\":\"Controller {0} 当选\",\"metadataEpoch\":\"仲裁组的 epoch\",\"metadataFenced\":\"Broker {0} 被隔离\",\"metadataLog\":\"元数据日志：与本课有关的决定，按先后排列\",\"metadataRecord\":\"记录\",\"mirror\":\"MirrorMaker\",\"mirrored\":\"MirrorMaker 把消息 {0} 复制到了目标集群。\",\"missing\":\"目标集群上没有消息 {0}。\",\"moment\":\"时刻\",\"more\":\"另有 {0} 个变化\",\"next\":\"下一步\",\"no\":\"不对。继续看下去，就知道原因。\",\"noack\":\"{1} 不等待消息 {0} 的响应。\",\"nobody\":\"该分区没有 Leader。\",\"offset\":\"offset\",\"on\":\"在 Broker {0} 上\",\"onDisk\":\"已刷到磁盘\",\"one\":\"消息 {0}\",\"onlyMirrored\":\"源集群上已经没有消息 {0}。\",\"other\":\"再看：{0}\",\"others\":\"其他消息\",\"outOfRange\":\"因超出范围而截断\",\"overdue\":\"落后 {0} 秒 > {1} 秒\",\"owns\":\"{0} 现在负责 {1}。\",\"ownsNothing\":\"{0} 现在没有分区。\",\"ownsNothingOfTopic\":\"{0} 现在不负责 Topic {2} 的任何分区。\",\"ownsOfTopic\":\"在 Topic {2} 中，{0} 现在负责 {1}。\",\"part\":\"只是 offset 0–{0} 中的一段\",\"partition\":\"分区 {0}\",\"pause\":\"暂停\",\"paused\":\"已暂停\",\"perSecond\":\"每秒发送和确认的消息，0 至 {0}\",\"play\":\"播放\",\"power\":\"Broker {0} 断电。\",\"powerLoss\":\"随断电丢失\",\"producer\":\"生产者\",\"reached\":\"Leader Broker {0} 的高水位到达 offset {1}。\",\"read\":\"{0} 读取了{1}。\",\"reader\":\"消\",\"readsFrom\":\"读取 {0}\",\"readthere\":\"{0} 从目标集群读取了消息 {1}。\",\"redirected\":\"目标集群确认了消息 {0}。\",\"restart\":\"重启时丢失\",\"restarted\":\"{0} 重新启动。\",\"s\":\"{0} 秒\",\"sends\":\"已发送的消息\",\"sendsTo\":\"发往 {0}\",\"sent\":\"{1} 发送了消息 {0}。\",\"shop\":\"商店\",\"short\":\"小结\",\"skipped\":\"{0} 跳过了消息 {1}。\",\"slow\":\"慢\",\"source\":\"源集群\",\"stable\":\"使用 isolation.level=read_committed 的消费者可以读到 offset {0} 为止。\",\"standby\":\"备用\",\"start\":\"运行开始。\",\"step\":\"第 {0} 步，共 {1} 步\",\"still\":\"仍在 ISR 中\",\"stopped\":\"已停止\",\"stopped1\":\"Broker {0} 停止。\",\"stored\":\"Broker {0} 把{1}保存在 offset {2}。\",\"tableKey\":\"key\",\"tableOfLog\":\"这份日志所代表的表\",\"tableValue\":\"最新的值\",\"tabs\":\"运行\",\"target\":\"目标集群\",\"topicDeleted\":\"随 Topic 删除\",\"txAborted\":\"{0} 的事务已中止：标记位于 offset {1}。\",\"txCommitted\":\"{0} 的事务已提交：标记位于 offset {1}。\",\"unknown\":\"{1} 不知道消息 {0} 的结果：{2}。\",\"unwritten\":\"消息 {0} 始终没有写入任何日志。\",\"up\":\"Broker {0} 启动。\",\"wasBehind\":\"，尽管它未同步\",\"wasEligible\":\"：它是可当选的副本 (ELR)\",\"wasInSync\":\"：它是同步副本\",\"wasLast\":\"：它是上一个 Leader，而其他副本都不能当选\",\"whole\":\"整个运行过程\",\"wrote\":\"Broker {0} 作为 Leader，把{1} 写入 offset {2}。\",\"yes\":\"答对了。\",\"zone\":\"可用区 {0}\"}},\"terms\":{\"en\":[{\"name\":\"Broker\",\"meaning\":\"A broker is a Kafka server. It stores logs and serves producers and consumers.\",\"pattern\":\"brokers?\"},{\"name\":\"Leader election\",\"meaning\":\"When a leader fails or shuts down, another replica becomes the leader. Normally only an in-sync replica can be elected, because it has every committed record.\",\"pattern\":\"(leader )?elections?|elected|elects\"},{\"name\":\"Unclean leader election\",\"meaning\":\"If no in-sync replica is alive, the partition has no leader and producers must wait. With unclean.leader.election.enable=true, a replica that is out of sync may lead instead.\",\"pattern\":\"unclean( leader)? election\"},{\"name\":\"Leader epoch\",\"meaning\":\"Each new leader of a partition gets a higher number, the leader epoch. Every batch keeps the epoch in which it was written.\",\"pattern\":\"(leader )?epochs?\"},{\"name\":\"Leader\",\"meaning\":\"One replica of each partition is the leader. Producers send their records to the leader, and it decides their order.\",\"pattern\":\"leaders?\"},{\"name\":\"Follower\",\"meaning\":\"Every other replica is a follower. It fetches records from the leader, much as a consumer does, and appends them to its own log.\",\"pattern\":\"followers?\"},{\"name\":\"min.insync.replicas\",\"meaning\":\"With acks=all, a leader rejects records while fewer replicas than this are in sync. The default is 1, so the leader alone is enough, and its disk may then have the only copy.\",\"pattern\":\"min\\\\.insync\\\\.replicas\"},{\"name\":\"In-sync replicas (ISR)\",\"meaning\":\"The in-sync replicas are the leader and every follower that keeps up with it. A follower that has not caught up for replica.lag.time.max.ms (by default 30 s) is removed from the ISR.\",\"pattern\":\"in-sync replicas?|ISR|in sync\"},{\"name\":\"High watermark\",\"meaning\":\"The high watermark is the offset up to which all in-sync replicas have the records. Records below it are called committed, and consumers can read only those.\",\"pattern\":\"high watermark\"},{\"name\":\"Acks\",\"meaning\":\"The producer's setting acks says when a record counts as acknowledged. With acks=0 that is at once, with acks=1 when the leader has it, and with acks=all when every in-sync replica has it.\",\"pattern\":\"acks\"},{\"name\":\"Truncation\",\"meaning\":\"A follower can have records that its new leader lacks. It removes them from the end of its log, which is called truncation, and then copies what the leader has.\",\"pattern\":\"truncat(es|ed|ion)\"},{\"name\":\"Eligible leader replicas (ELR)\",\"meaning\":\"When the ISR shrinks below min.insync.replicas, the high watermark stops, so a replica that leaves the ISR then still has every committed record. Kafka remembers these replicas, and one of them may lead if the last in-sync replica fails.\",\"pattern\":\"ELR|eligible leader replicas?\"},{\"name\":\"Page cache\",\"meaning\":\"A broker writes records to the operating system's page cache, which is memory. They survive a crash of the broker's process.\",\"pattern\":\"page cache\"},{\"name\":\"Zero copy\",\"meaning\":\"With the system call sendfile, Linux sends records from the page cache to the network. They are not copied through the broker's own memory.\",\"pattern\":\"zero copy|sendfile\"},{\"name\":\"Flush\",\"meaning\":\"A flush (fsync) forces records from the page cache to the disk. By default Kafka does this only when a new segment begins and when a broker shuts down.\",\"pattern\":\"flush(ed|es)?\"},{\"name\":\"Retry\",\"meaning\":\"A producer that gets an error or no response sends the batch again. If only the response was lost, the leader has now received the batch twice.\",\"pattern\":\"retr(y|ies)\"},{\"name\":\"Idempotent producer\",\"meaning\":\"An idempotent producer numbers its batches. The leader uses these sequence numbers to ignore batches that it already has, and to keep the rest in order.\",\"pattern\":\"idempoten(t|ce)( producer)?\"},{\"name\":\"Consumer group\",\"meaning\":\"Consumers with the same group.id form a group and share the partitions of a topic. Each partition has one owner within the group.\",\"pattern\":\"consumer groups?|groups?\"},{\"name\":\"Committed offset\",\"meaning\":\"A group commits its position in each partition, which is the offset of the next record to read. The coordinator stores it in the topic __consumer_offsets.\",\"pattern\":\"commits?|committed offset\"},{\"name\":\"Rebalance\",\"meaning\":\"When members join or leave a group, its partitions are distributed again. This is a rebalance.\",\"pattern\":\"rebalances?\"},{\"name\":\"Last stable offset\",\"meaning\":\"Consumers with isolation.level=read_committed read up to the last stable offset. That is the first record of an open transaction, or the high watermark if no transaction is open.\",\"pattern\":\"last stable offset\"},{\"name\":\"Transaction\",\"meaning\":\"A transaction writes records to several partitions so that all of them count, or none. It can also include the committed offsets of a group.\",\"pattern\":\"transactions?\"},{\"name\":\"Log start offset\",\"meaning\":\"The log start offset is the oldest offset that a partition still serves. Retention moves it forwards, and the remaining records keep their offsets.\",\"pattern\":\"log start( offset)?\"},{\"name\":\"Offset index\",\"meaning\":\"Each segment has an offset index, which says at which byte of the file an offset is. It has an entry about every index.interval.bytes (4096), and Kafka reads forwards from there.\",\"pattern\":\"offset index\"},{\"name\":\"Time index\",\"meaning\":\"Each segment has a time index, which lists the largest timestamp so far with its offset, now and then. Kafka uses it to find the first record with a given timestamp or a later one.\",\"pattern\":\"time index\"},{\"name\":\"Timestamp\",\"meaning\":\"Every record has a timestamp, which by default its producer sets (CreateTime). With message.timestamp.type=LogAppendTime, the leader replaces it with its own time.\",\"pattern\":\"timestamps?\"},{\"name\":\"Segment\",\"meaning\":\"A log consists of segments, which are files of limited size and age. Only the newest one, the active segment, grows.\",\"pattern\":\"segments?\"},{\"name\":\"Batch\",\"meaning\":\"A batch is a group of records for one partition, which a producer sends and a broker stores together. Its records share one header of 61 bytes.\",\"pattern\":\"batch(es)?\"},{\"name\":\"Compaction\",\"meaning\":\"In a topic with cleanup.policy=compact, Kafka keeps the latest record of each key and removes older ones. The topic then works like a table: a consumer that reads it from the beginning gets the current value of every key.\",\"pattern\":\"compaction\"},{\"name\":\"Tombstone\",\"meaning\":\"A tombstone is a record with a key and no value. It deletes the key from a compacted topic.\",\"pattern\":\"tombstones?\"},{\"name\":\"Compression\",\"meaning\":\"With compression.type, a producer compresses the records of each batch together, with gzip, snappy, lz4 or zstd. By default brokers store the batch as it came, and consumers decompress it.\",\"pattern\":\"compress(ion|es|ed)\"},{\"name\":\"Retention\",\"meaning\":\"Kafka deletes old segments when they exceed retention.ms (7 days) or when the log exceeds retention.bytes. It does not matter whether anybody has read the records.\",\"pattern\":\"retention\"},{\"name\":\"Producer\",\"meaning\":\"A producer is a program that sends records to Kafka. It chooses the topic and the partition of each record, and Kafka acknowledges what it has stored.\",\"pattern\":\"producers?\"},{\"name\":\"Consumer\",\"meaning\":\"A consumer reads records from partitions in the order of their offsets. Reading does not remove anything from the log.\",\"pattern\":\"consumers?\"},{\"name\":\"Network partition\",\"meaning\":\"In a network partition, machines keep running, but some cannot reach the others. It has nothing to do with the partitions of a topic.\",\"pattern\":\"network partitions?|partition(?= [\\\\w(), -]+ (\\\\||->) )\"},{\"name\":\"Replica\",\"meaning\":\"A replica is one broker's copy of a partition. The replication factor of a topic says how many there are, usually three.\",\"pattern\":\"replicas?\"},{\"name\":\"Partition\",\"meaning\":\"A topic is split into partitions, which can be on different brokers. Kafka keeps the order of records only within a partition.\",\"pattern\":\"(?\\u003c!network )partitions?(?! [\\\\w(), -]+ (\\\\||->) )\"},{\"name\":\"Topic\",\"meaning\":\"A topic is a named stream of records, such as orders. Producers write to it, and consumers read from it.\",\"pattern\":\"topics?\"},{\"name\":\"Offset\",\"meaning\":\"An offset is the number of a record within its partition. The first record has offset 0, the next one has offset 1, and so on.\",\"pattern\":\"offsets?\"},{\"name\":\"Controller\",\"meaning\":\"The controller manages the cluster: it registers brokers, notices when one is silent, and elects leaders. It stores its decisions in a log of its own, the metadata log, which all brokers read (KRaft).\",\"pattern\":\"controller\"},{\"name\":\"Log\",\"meaning\":\"A log holds the records of a partition in files on a broker's disk. New records are always appended at its end.\",\"pattern\":\"logs?\"}],\"zh\":[{\"name\":\"Broker\",\"meaning\":\"Broker 是一台 Kafka 服务器，保存日志，为生产者和消费者服务。多个 Broker 组成集群，一台出故障时其他的可以接替。\",\"pattern\":\"Broker\"},{\"name\":\"选举\",\"meaning\":\"Leader 故障或停机时，另一个副本成为 Leader。通常只有同步副本可以当选，因为它有所有已提交的消息。\",\"pattern\":\"选举|选出\"},{\"name\":\"Unclean 选举\",\"meaning\":\"如果没有存活的同步副本，分区就没有 Leader，生产者只能等待。若设置 unclean.leader.election.enable=true，落后的副本也可以当选，它缺少的消息就会丢失。\",\"pattern\":\"Unclean 选举|不干净选举\"},{\"name\":\"Leader epoch\",\"meaning\":\"分区的每个新 Leader 都会得到一个更大的编号，即 Leader epoch。每批消息都保存写入时的 epoch，副本据此找出两份日志从哪里开始不同。\",\"pattern\":\"(Leader )?epoch|领导者纪元|纪元\"},{\"name\":\"Leader\",\"meaning\":\"每个分区有一个副本是 Leader。生产者把消息发给 Leader，由它决定消息的顺序。\",\"pattern\":\"Leader|领导者\"},{\"name\":\"Follower\",\"meaning\":\"其他副本都是 Follower。它们从 Leader 那里拉取消息，追加到自己的日志中，所以总是稍微落后一点。\",\"pattern\":\"Follower|跟随者\"},{\"name\":\"min.insync.replicas\",\"meaning\":\"使用 acks=all 时，如果同步副本少于这个数目，Leader 就拒绝写入。默认值是 1，也就是只有 Leader 自己就够了。\",\"pattern\":\"min\\\\.insync\\\\.replicas\"},{\"name\":\"ISR\",\"meaning\":\"同步副本 (ISR) 是 Leader 和所有跟得上它的 Follower。如果一个 Follower 超过 replica.lag.time.max.ms（默认 30 秒）没有追上，就会被移出。\",\"pattern\":\"ISR|同步副本|^未?同步$\"},{\"name\":\"高水位\",\"meaning\":\"高水位是一条分界线，线之前的消息已复制到 ISR 中的所有副本。这些消息称为已提交，消费者只能读到这里。\",\"pattern\":\"高水位\"},{\"name\":\"acks\",\"meaning\":\"生产者的配置 acks 决定一条消息何时算作已确认。acks=0 时不等待，acks=1 时 Leader 写入就算，acks=all 时 ISR 中的副本都写入才算。\",\"pattern\":\"acks\"},{\"name\":\"截断\",\"meaning\":\"Follower 可能有新 Leader 没有的消息。它从日志末尾删除这些消息，这叫做截断，然后复制 Leader 的内容。\",\"pattern\":\"截断\"},{\"name\":\"ELR\",\"meaning\":\"当 ISR 小于 min.insync.replicas 时，高水位停止前进，因此此时离开 ISR 的副本仍然有全部已提交的消息。Kafka 记住这些副本，必要时可以让其中之一成为 Leader。\",\"pattern\":\"ELR\"},{\"name\":\"页缓存\",\"meaning\":\"Broker 把消息写入操作系统的页缓存，也就是内存。进程崩溃时它们还在，断电时就没有了。\",\"pattern\":\"页缓存\"},{\"name\":\"零拷贝\",\"meaning\":\"Broker 调用 sendfile，让操作系统把消息从页缓存直接发往网络，不经过 Broker 进程的内存。启用 TLS 后就用不上零拷贝了。\",\"pattern\":\"零拷贝|sendfile\"},{\"name\":\"刷盘\",\"meaning\":\"刷盘 (fsync) 把页缓存中的消息写到磁盘。默认情况下，Kafka 只在开始新段和停机时这样做。\",\"pattern\":\"刷盘\"},{\"name\":\"重试\",\"meaning\":\"生产者收到错误或没有收到响应时，会再次发送这批消息。如果丢失的只是响应，Leader 就收到了两次。\",\"pattern\":\"重试\"},{\"name\":\"幂等\",\"meaning\":\"幂等生产者给每批消息编号。Leader 根据这些序列号忽略已经有的批次，并保持其余批次的顺序。\",\"pattern\":\"幂等\"},{\"name\":\"消费组\",\"meaning\":\"group.id 相同的消费者构成一个组，分担一个 Topic 的各个分区。每个分区在组内只由一个消费者负责。\",\"pattern\":\"消费组|消费者组\"},{\"name\":\"已提交的 offset\",\"meaning\":\"消费组提交它在每个分区中的位置，即下一条要读取的消息的 offset。重启后从那里继续。\",\"pattern\":\"已提交的 offset|提交偏移量|提交的? ?(offset|偏移量|位置)\"},{\"name\":\"再均衡\",\"meaning\":\"成员加入或离开消费组时，分区会重新分配，这就是再均衡。根据协议的不同，期间部分或全部分区没有人读取。\",\"pattern\":\"再均衡\"},{\"name\":\"LSO\",\"meaning\":\"使用 isolation.level=read_committed 的消费者读到 LSO 为止。它是未结束事务的第一条消息；如果没有这样的事务，就是高水位。\",\"pattern\":\"LSO|最后稳定偏移量\"},{\"name\":\"事务\",\"meaning\":\"事务把消息写入几个分区，这些消息要么全部有效，要么全部无效。使用 isolation.level=read_committed 的消费者只看到已提交的事务。\",\"pattern\":\"事务\"},{\"name\":\"日志起点\",\"meaning\":\"日志起点是分区还能提供的最早的 offset。保留期限使它向前移动，其余消息的 offset 不变。\",\"pattern\":\"日志起点\"},{\"name\":\"offset 索引\",\"meaning\":\"每个日志段都有一个 offset 索引，记下某个 offset 在文件的第几个字节。大约每 index.interval.bytes（默认 4096）字节有一项，Kafka 从那里往后读。\",\"pattern\":\"offset 索引|偏移量索引\"},{\"name\":\"时间索引\",\"meaning\":\"每个日志段都有一个时间索引，每隔一段记下到那里为止最大的时间戳及其 offset。Kafka 用它查找不早于某个时刻的第一条消息。\",\"pattern\":\"时间索引\"},{\"name\":\"时间戳\",\"meaning\":\"每条消息都有时间戳，默认由生产者设置 (CreateTime)。设置 message.timestamp.type=LogAppendTime 后，Leader 会把它换成自己的时间。\",\"pattern\":\"时间戳\"},{\"name\":\"日志段\",\"meaning\":\"日志由日志段组成，日志段是大小和时间都有限的文件。只有最新的一个，即活跃段，会继续增长。\",\"pattern\":\"日志段\"},{\"name\":\"批次\",\"meaning\":\"批次是发往同一个分区的一组消息，生产者一起发送，Broker 一起保存。它们共用一个 61 字节的头部。\",\"pattern\":\"批次\"},{\"name\":\"日志压缩\",\"meaning\":\"设置 cleanup.policy=compact 后，Kafka 保留每个 key 最新的消息，删掉更早的。它与 compression.type 的压缩是两回事。\",\"pattern\":\"日志压缩\"},{\"name\":\"墓碑消息\",\"meaning\":\"墓碑消息只有 key，没有 value，表示删除这个 key。它自己也会在 delete.retention.ms（默认 1 天）之后被清理。\",\"pattern\":\"墓碑消息\"},{\"name\":\"压缩\",\"meaning\":\"设置 compression.type 后，生产者把每个批次的消息放在一起压缩。默认情况下 Broker 原样保存批次，由消费者解压。\",\"pattern\":\"压缩\"},{\"name\":\"保留期限\",\"meaning\":\"日志段超过 retention.ms（默认 7 天），或者日志超过 retention.bytes 时，Kafka 就删除旧的段，不管有没有人读过。\",\"pattern\":\"保留期限\"},{\"name\":\"生产者\",\"meaning\":\"生产者是向 Kafka 发送消息的程序。它为每条消息选择 Topic 和分区，Kafka 保存之后给出确认。\",\"pattern\":\"生产者\"},{\"name\":\"消费者\",\"meaning\":\"消费者按 offset 的顺序从分区读取消息。读取不会从日志中删除任何东西。\",\"pattern\":\"消费者\"},{\"name\":\"网络分区\",\"meaning\":\"发生网络分区时，机器都还在运行，但其中一些连不上另一些。它与 Topic 的分区没有关系。\",\"pattern\":\"网络分区\"},{\"name\":\"副本\",\"meaning\":\"副本是一个 Broker 上的一份分区拷贝。Topic 的副本数规定有多少份，通常是三份。\",\"pattern\":\"副本\"},{\"name\":\"分区\",\"meaning\":\"Topic 分成若干分区，它们可以在不同的 Broker 上。Kafka 只在一个分区之内保持消息的顺序。\",\"pattern\":\"分区\"},{\"name\":\"Topic\",\"meaning\":\"Topic 是一个有名字的消息流，例如 orders。生产者向它写入，消费者从它读取。\",\"pattern\":\"Topic|主题\"},{\"name\":\"offset\",\"meaning\":\"offset 是消息在分区中的编号。第一条消息的 offset 是 0，下一条是 1，依此类推。\",\"pattern\":\"offset|偏移量\"},{\"name\":\"Controller\",\"meaning\":\"Controller 管理整个集群：它登记 Broker，发现哪个没有响应，并选出 Leader。\",\"pattern\":\"Controller|控制器\"},{\"name\":\"日志\",\"meaning\":\"日志是分区的消息在 Broker 磁盘上的文件。新消息总是追加在末尾。\",\"pattern\":\"日志\"}]}}</script>\n");
'use strict';
{
const modules = {};
modules.dom = (() => {
function make(tag, className, text) {
const element = document.createElement(tag);
if (className) element.className = className;
if (text != null) element.textContent = String(text);
return element;
}
function find(selector, type, parent = document) {
const element = parent.querySelector(selector);
if (element instanceof type) return element;
throw new Error(`the page has no ${selector}`);
}
function findAll(selector, parent = document) {
return [...parent.querySelectorAll(selector)].filter(element => element instanceof HTMLElement);
}
const embedded = selector => JSON.parse(find(selector, HTMLScriptElement).text);
return { make, find, findAll, embedded };
})();
modules.data = (() => {
const { embedded } = modules.dom;
const data = { ...embedded('#player-words'), ...embedded('#player-data') };
const FIELDS = {
sent: ['value', 'client'],
acked: ['value', 'client'],
noack: ['value', 'client'],
failed: ['value', 'client', 'error'],
unknown: ['value', 'client', 'error'],
has: ['broker', 'offset', 'epoch', 'values'],
gone: ['broker', 'from', 'to', 'removal', 'beyond'],
lost: ['value', 'removal'],
back: ['value'],
unwritten: ['value'],
hw: ['broker', 'offset'],
disk: ['broker', 'offset'],
roles: ['leader', 'epoch', 'isr', 'elr'],
chosen: ['reason'],
leads: ['broker', 'epoch'],
follows: ['broker', 'leader'],
up: ['broker'],
down: ['broker', 'powerLost'],
fault: ['fault', 'brokers'],
healed: ['fault'],
read: ['reader', 'offset', 'values'],
skipped: ['reader', 'offset', 'value'],
commit: ['reader', 'offset'],
open: ['values'],
ended: ['offset', 'epoch', 'isCommit', 'values'],
stable: ['offset'],
files: ['spans'],
halted: ['machine', 'powerLost'],
restarted: ['machine'],
elected: ['machine'],
deposed: ['machine'],
mirrored: ['value', 'offset'],
failedover: ['nothing'],
missing: ['value'],
redirected: ['value'],
readthere: ['machine', 'value'],
owns: ['machine', 'partitions'],
};
function unpackChange([at, packed]) {
const [kind, content] = /** @type {[Change['kind'], unknown[]]} */ (Object.entries(packed)[0]);
const names = FIELDS[kind];
const values = names.length === 1 ? [content] : content;
if (values.length !== names.length) throw new Error(`a change of kind ${kind} has ${values.length} fields`);
return /** @type {Change} */ ({ at, kind, ...Object.fromEntries(names.map((name, i) => [name, values[i]])) });
}
const isDeletion = removal => removal === 'expired' || removal === 'compacted' || removal === 'topicDeleted';
return { data, unpackChange, isDeletion };
})();
modules.words = (() => {
const { data } = modules.data;
const languages = Object.keys(data.words);
const language = () => document.documentElement.lang;
const t = (key, ...values) => data.words[language()][key].replace(/\{(\d)\}/g, (_, n) => String(values[n]));
const letters = number => (number < 26 ? '' : letters(Math.floor(number / 26) - 1)) + String.fromCharCode(65 + (number % 26));
function recordName(value) {
if (typeof value !== 'number' || value < 0 || !data.lesson) return String(value);
const own = letters(value % 1e6);
return value < 1e6 ? own : `${Math.floor(value / 1e6) + 1}:${own}`;
}
const localized = texts => texts[language()] ?? texts.en;
const seconds = micros => t('s', (Math.floor(micros / 1000) / 1000).toFixed(3));
return { languages, language, t, recordName, localized, seconds };
})();
modules.run = (() => {
const { data, unpackChange } = modules.data;
const range = (from, to) => Array.from({ length: Math.max(0, to - from) }, (_, i) => from + i);
const position = (offset, epoch) => `${offset}/${epoch}`;
function toRuns(tabs) {
const runs = tabs.map(tab => toRun(tab, shortLabel(tab, tabs)));
const to = Math.max(...runs.map(run => run.to));
return data.lesson?.en ? runs.map(run => ({ ...run, to })) : runs;
}
function toRun({ scene, ...tab }, shortLabel) {
const changes = scene.changes.map(unpackChange);
const times = [...new Set([0, scene.end, ...[...changes, ...tab.stops].map(({ at }) => at)])].sort((a, b) => a - b);
let applied = 0;
const ends = times.map(time => {
while (changes[applied]?.at <= time) applied++;
return applied;
});
const added = tab.stops.length && data.lesson ? [] : automaticStops(changes, scene.end, tab.stops);
const stops = [...tab.stops, ...added].map(stop => ({ ...stop, frame: frameAt({ times }, stop.at) }));
const markers = new Set(changes.filter(c => c.kind === 'ended').map(c => position(c.offset, c.epoch)));
const mirrored = new Set(changes.flatMap(c => (c.kind === 'mirrored' ? c.value : [])));
const opens = Math.min(tab.opens, stops.length - 1);
return { ...tab, ...scene, changes, times, ends, stops, markers, mirrored, opens, shortLabel };
}
function shortLabel({ label, scene }, tabs) {
const separator = /,(?=[^,]*=)/;
const differences = label
.split(separator)
.filter((setting, i) => tabs.some(other => other.label.split(separator)[i] !== setting))
.map(setting => setting.replace(/=[\w.]+\.([A-Z]\w*)$/, '=$1'))
.map(setting => (setting.length > 40 ? setting.split('=')[1] : setting));
return differences.join(', ') || (label === '-' ? scene.partition : label);
}
function automaticStops(changes, end, written) {
const after = written.at(-1)?.at ?? -1;
const most = written.length ? 5 : 14;
const times = after < 0 ? [0] : [];
let leader;
for (const change of changes) {
let matters = change.at > 0 && ['fault', 'healed', 'down', 'up'].includes(change.kind);
if (change.kind === 'roles') {
matters = leader !== undefined && change.leader !== leader;
leader = change.leader;
}
if (matters && change.at > after && times.at(-1) !== change.at) times.push(change.at);
}
if (end > after) times.push(end);
const stride = Math.max(1, (times.length - 1) / (most - 1));
const pick = range(0, Math.min(most, times.length));
return pick.map(i => ({ at: times[Math.min(times.length - 1, Math.round(i * stride))] }));
}
const frameAt = ({ times }, at) =>
Math.max(
0,
times.findLastIndex(time => time <= at),
);
const stopAt = (run, frame) => run.stops.findIndex(stop => stop.frame === frame);
function correspondingFrame(from, frame, to) {
const stop = stopAt(from, frame);
if (data.lesson && stop >= 0) return to.stops[Math.min(stop, to.stops.length - 1)].frame;
const now = from.times[frame];
const last = from.changes.filter(c => c.kind === 'fault').findLast(c => c.at <= now);
const same = to.changes.find(c => c.kind === 'fault' && c.fault === last?.fault);
return frameAt(to, last && same ? same.at + now - last.at : now);
}
return { range, position, toRuns, frameAt, stopAt, correspondingFrame };
})();
modules.state = (() => {
const { position, range } = modules.run;
function initialState({ brokers, readers }) {
const broker = () => ({ up: true, power: true, hw: 0, disk: 0, log: new Map(), believesItLeads: false });
return {
leader: -1,
reason: '',
epoch: -1,
isr: [],
elr: [],
brokers: Object.fromEntries(brokers.map(id => [id, broker()])),
records: new Map(),
readers: readers.map(({ name }) => ({ name, log: new Map(), onlyOnTarget: new Map(), skipped: new Map(), commit: null })),
faults: new Map(),
markers: new Map(),
committed: new Set(),
stable: null,
files: {},
};
}
function stateAt(run, frame) {
const state = initialState(run);
for (let i = 0; i < run.ends[frame]; i++) apply(state, run.changes[i]);
return state;
}
const OUTCOMES = /** @type {const} */ ({
sent: 'sent',
acked: 'ok',
redirected: 'ok',
noack: 'none',
failed: 'failed',
unknown: 'unknown',
});
function apply(state, change) {
const update = (value, fields) => state.records.set(value, { ...state.records.get(value), ...fields });
switch (change.kind) {
case 'sent':
case 'acked':
case 'redirected':
case 'noack':
case 'failed':
case 'unknown':
update(change.value, { outcome: OUTCOMES[change.kind] });
break;
case 'chosen':
state.reason = change.reason;
break;
case 'roles':
Object.assign(state, { leader: change.leader, epoch: change.epoch, isr: change.isr, elr: change.elr, reason: '' });
break;
case 'fault':
state.faults.set(change.fault, change.brokers);
break;
case 'healed':
state.faults.delete(change.fault);
break;
case 'read': {
const { log } = state.readers[change.reader];
for (const [i, value] of change.values.entries()) {
const before = log.get(change.offset + i);
log.set(change.offset + i, { value, times: before?.value === value ? before.times + 1 : 1 });
}
break;
}
case 'readthere':
readOnTarget(state, change);
break;
case 'skipped':
state.readers[change.reader].skipped.set(change.offset, change.value);
break;
case 'commit':
state.readers[change.reader].commit = change.offset;
break;
case 'open':
for (const value of change.values) update(value, { transaction: 'open' });
break;
case 'ended':
state.markers.set(position(change.offset, change.epoch), change.isCommit);
for (const value of change.values) update(value, { transaction: change.isCommit ? 'committed' : 'aborted' });
break;
case 'stable':
state.stable = change.offset;
break;
case 'files':
state.files = change.spans;
break;
default:
if ('broker' in change) applyToBroker(state, change);
}
}
function readOnTarget(state, { machine, value }) {
const reader = state.readers.find(({ name }) => name === machine);
const earlier = [...(reader?.log.values() ?? [])].find(entry => entry.value === value);
if (earlier) earlier.times++;
else reader?.onlyOnTarget.set(value, (reader.onlyOnTarget.get(value) ?? 0) + 1);
}
function applyToBroker(state, change) {
const broker = state.brokers[change.broker];
if (!broker) return;
switch (change.kind) {
case 'has':
for (const [i, value] of change.values.entries())
broker.log.set(change.offset + i, { value, epoch: change.epoch, since: change.at });
break;
case 'gone':
for (const offset of range(change.from, change.to)) {
const entry = broker.log.get(offset);
if (entry) entry.removal = change.removal;
}
break;
case 'hw':
for (const [offset, { epoch }] of broker.log) {
if (broker.hw <= offset && offset < change.offset) state.committed.add(position(offset, epoch));
}
broker.hw = change.offset;
break;
case 'disk':
broker.disk = change.offset;
break;
case 'leads':
case 'follows':
broker.believesItLeads = change.kind === 'leads';
break;
case 'up':
Object.assign(broker, { up: true, power: true });
break;
case 'down':
Object.assign(broker, { up: false, power: !change.powerLost, believesItLeads: false });
break;
}
}
return { initialState, stateAt, apply };
})();
modules.view = (() => {
const { find } = modules.dom;
const { data } = modules.data;
const { toRuns } = modules.run;
const { localized } = modules.words;
const root = /** @type {HTMLElement & Player} */ (find('.player', HTMLElement));
root.classList.toggle('lesson', data.lesson != null);
root.innerHTML = `<div class="head"><div class="tabs" role="tablist"></div><div class="faults"></div>
<button class="language" hidden></button></div>
<div class="stage" role="tabpanel"><div class="pictures"><div class="map" role="group"></div><div class="groups"></div><div class="tables"></div>
<div class="closeup"><h3></h3><div class="board" role="grid"></div><ul class="legend"></ul></div></div>
<div class="telling"><div class="deck"><div class="controls"><button class="play"></button><button class="back"></button><div class="track"><input type="range" min="0" step="1"></div>
<button class="next"></button></div>
<div class="say" aria-live="polite"><p class="when"></p><p class="text"></p></div></div>
<div class="asked"></div></div>
<section class="life" hidden></section></div>
<details class="overview"><summary></summary><section class="whole"></section></details>
<details class="signs"><summary></summary></details><svg style="display:none"></svg>`;
const $ = selector => find(selector, HTMLElement, root);
const slider = find('input', HTMLInputElement, root);
const view = {
runs: toRuns(data.tabs),
tab: data.opens,
frame: 0,
record: null,
get run() {
return this.runs[this.tab];
},
};
const nameOf = run => (run.name ? localized(run.name) : run.shortLabel);
const SVG = find('svg', SVGElement, root).namespaceURI;
function svg(tag, attributes, text) {
const element = /** @type {SVGElement} */ (document.createElementNS(SVG, tag));
for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
if (text) element.textContent = text;
return element;
}
return { root, $, slider, view, nameOf, svg };
})();
modules.terms = (() => {
const { make } = modules.dom;
const { data } = modules.data;
const { $, root, view } = modules.view;
const { language, t } = modules.words;
const terms = () => data.terms[language()];
const INTRODUCTIONS = {
controller: /controller/i,
elr: /ELR|eligible/,
epoch: /epoch/i,
hw: /high watermark/i,
isr: /ISR|[Ii]n[- ]?sync/,
offset: /offset/i,
producer: /producer/i,
};
function isTaught(term) {
const { run, frame } = view;
const isBegun = (/** @type {number} */ i) => i === 0 || run.stops[i - 1].frame < frame;
return !data.lesson || run.stops.some(({ say }, i) => isBegun(i) && INTRODUCTIONS[term].test(say?.en ?? ''));
}
function colourOf(name) {
const number = /^consumer-(\d+)$/i.exec(name)?.[1];
return number ? `named e${Number(number) % 6}` : '';
}
function colourNames(parent) {
for (const node of [...parent.childNodes].filter(node => node instanceof Text)) {
const parts = node.data.split(/(consumer-\d+)/i);
node.replaceWith(...parts.map((part, i) => (i % 2 ? make('b', colourOf(part), part) : part)));
}
}
function labelWithTerm(text, className) {
const label = make('span', className, text);
const term = terms().find(({ pattern }) => new RegExp(pattern, 'i').test(text));
if (term) label.dataset.term = term.name;
return label;
}
function markTerms(parent, earlier) {
for (const { name, pattern } of terms()) {
const regex = new RegExp(language() === 'zh' ? pattern : `(?<![.=-])\\b(?:${pattern})\\b(?![-(]|\\.\\w)`, 'i');
if (earlier.some(text => regex.test(text))) continue;
const node = [...parent.childNodes].filter(node => node instanceof Text).find(node => regex.test(node.data));
const match = node && regex.exec(node.data);
if (!node || !match) continue;
const word = node.splitText(match.index);
const rest = word.splitText(match[0].length);
const mark = make('button', 'term', match[0]);
mark.dataset.term = name;
const punctuation = /^[.,:;?。，：；？、]*/.exec(rest.data)?.[0] ?? '';
const unbroken = make('span', 'unbroken');
unbroken.append(mark, punctuation);
rest.deleteData(0, punctuation.length);
word.replaceWith(unbroken);
}
}
function drawGlossary() {
const list = make('dl');
for (const { name, meaning } of terms()) list.append(make('dt', '', name), make('dd', '', meaning));
$('.signs summary').textContent = t('keys');
$('.signs').replaceChildren($('.signs summary'), make('p', '', t('keysText')), list);
}
function hideTooltip() {
const tooltip = root.querySelector('.tip');
tooltip?.remove();
return tooltip != null;
}
function showTooltip(mark) {
hideTooltip();
const term = terms().find(term => term.name === mark.getAttribute('data-term'));
if (!term) return;
const tooltip = make('div', 'tip', term.meaning);
tooltip.setAttribute('role', 'tooltip');
root.append(tooltip);
const at = mark.getBoundingClientRect();
const box = root.getBoundingClientRect();
tooltip.style.left = `${Math.max(8, Math.min(at.left - box.left, box.width - tooltip.offsetWidth - 8))}px`;
const fitsBelow = at.bottom + 4 + tooltip.offsetHeight <= innerHeight;
tooltip.style.top = `${(fitsBelow ? at.bottom + 4 : at.top - 4 - tooltip.offsetHeight) - box.top}px`;
}
return { isTaught, colourOf, colourNames, labelWithTerm, markTerms, drawGlossary, hideTooltip, showTooltip };
})();
modules.lane = (() => {
const { make } = modules.dom;
const { data } = modules.data;
const { labelWithTerm } = modules.terms;
const { view } = modules.view;
const placeOf = offset => Math.max(view.run.from - 1, Math.min(view.run.to + 1, offset));
class Lane {
header = make('div', 'who');
track = make('div', 'lane');
#drawnHeader = '';
#cells = new Map();
#bars = new Map();
constructor(className) {
this.row = make('div', `row ${className}`);
this.row.setAttribute('role', 'row');
this.header.setAttribute('role', 'rowheader');
this.row.append(this.header, this.track);
}
setHeader(name, notes, pills) {
const drawn = JSON.stringify([name, notes, pills]);
if (this.#drawnHeader === drawn) return;
this.#drawnHeader = drawn;
const title = make('div');
title.append(make('b', '', name));
this.header.replaceChildren(title);
for (const { text, className } of notes) (pills ? title : this.header).append(' ', labelWithTerm(text, className));
for (const { text, className } of pills ?? []) this.header.append(labelWithTerm(text, `pill ${className}`));
}
setCells(cells, isAnimated) {
const before = this.#cells;
this.#cells = new Map();
for (const cell of cells) {
const old = before.get(cell.key);
const element = old?.element ?? this.#addCell();
const drawn = JSON.stringify(cell);
before.delete(cell.key);
this.#cells.set(cell.key, { element, drawn });
if (old?.drawn !== drawn) paint(element, cell);
element.classList.toggle('new', isAnimated && !old);
}
for (const { element } of before.values()) element.remove();
}
#addCell() {
const element = this.track.appendChild(make('span', 'c'));
element.setAttribute('role', 'gridcell');
element.tabIndex = -1;
return element;
}
setBar(name, offset, text) {
let bar = this.#bars.get(name);
if (offset == null) {
bar?.remove();
this.#bars.delete(name);
return null;
}
if (!bar) {
bar = this.track.appendChild(make('div', `bar ${name}`));
bar.setAttribute('aria-hidden', 'true');
this.#bars.set(name, bar);
}
const { from, to } = view.run;
bar.style.setProperty('--at', String(Math.max(from, Math.min(to, offset)) - from));
bar.classList.toggle('left', offset - from > (to - from) / 2);
const label = `${offset < from ? '◂ ' : ''}${text}${offset > to ? ' ▸' : ''}`;
bar.replaceChildren(...(label ? [labelWithTerm(label)] : []));
return bar;
}
}
function paint(element, { offset, value, text, className, label, badge, superscript }) {
element.className = `c ${className}`;
element.classList.toggle('numbered', Number(value) >= 1e6);
element.textContent = String(text);
if (badge) element.append(make('u', '', badge));
if (superscript) element.append(make('sup', '', superscript));
element.setAttribute('aria-label', label);
element.title = label;
element.dataset.value = String(value);
if (offset == null) return;
element.dataset.offset = String(offset);
element.classList.toggle('moved', !data.lesson && Number(value) >= 0 && value !== offset);
element.style.gridColumn = String(offset - view.run.from + 1);
element.style.gridRow = '1';
}
return { placeOf, Lane };
})();
modules.wires = (() => {
const { $, view } = modules.view;
function boxOf(element) {
const [box, map] = [element.getBoundingClientRect(), $('.map').getBoundingClientRect()];
return new DOMRect(box.x - map.x, box.y - map.y, box.width, box.height);
}
function centreOf(element) {
const { x, y, width, height } = boxOf(element);
return [x + width / 2, y + height / 2];
}
function curve(from, to) {
const [a, b] = [boxOf(from), boxOf(to)];
const hasClient = [from, to].some(node => node.closest('.clients'));
const [y1, y2] = [a, b].map(box => box.y + box.height * (hasClient ? 0.4 : 0.66));
const bend = Math.min(48, 12 + Math.abs(y2 - y1) / 4.5);
const [left, right] = [Math.min(a.left, b.left), Math.max(a.right, b.right)];
const [leftRoom, rightRoom] = [left, $('.map').clientWidth - right].map(margin => (margin - 2) / 0.75);
const through = (x1, via, x2) => [[x1, y1], [via, y1], [via, y2], [x2, y2]];
if (!hasClient) return through(a.right, right + Math.min(bend, rightRoom), b.right);
if (a.right < b.left) return through(a.right, b.left - Math.min(26, (b.left - a.right) / 2), b.left);
if (b.right < a.left) return curve(to, from).reverse();
if (view.run.partitions && to.matches('.is-consumer')) return through(a.right, right + Math.min(bend, rightRoom), b.right);
return through(a.left, left - Math.min(bend * 0.6, leftRoom), b.left);
}
const pathOf = ([start, ...rest]) => `${start}C${rest.join(' ')}`;
function arrowheadOf([, , [via], [x, y]]) {
const back = via < x ? -7 : 7;
return `M${x},${y}l${back},-4.5v9z`;
}
const middleOf = ([a, b, c, d]) => [0, 1].map(i => (a[i] + 3 * b[i] + 3 * c[i] + d[i]) / 8);
return { centreOf, curve, pathOf, arrowheadOf, middleOf };
})();
modules.map = (() => {
const { find, findAll, make } = modules.dom;
const { data } = modules.data;
const { colourOf, isTaught } = modules.terms;
const { $, svg, view } = modules.view;
const { arrowheadOf, curve, middleOf, pathOf } = modules.wires;
const { localized, recordName, t } = modules.words;
const map = $('.map');
const wires = make('div', 'wires');
let drawn = [];
const drawnNode = index => drawn[index];
const nodeNamed = name => drawn[view.run.map.nodes.findIndex(node => node.name === name)].box;
const valueAt = (track, at = view.run.times[view.frame]) => track.findLast(([since]) => since <= at)?.[1];
const chipName = value => (value < 0 ? '·' : recordName(value));
const LOOKS = { sent: 'lWait', acked: 'lAck', failed: 'lFailed', held: '', gone: 'lGhost', lost: 'lLost', read: '', again: 'lAgain' };
function buildMap() {
const { nodes } = view.run.map;
drawn = nodes.map(buildNode);
const group = (className, kinds, title) => {
const element = make('div', className);
const boxes = kinds.flatMap(kind => drawn.filter((_, i) => nodes[i].kind === kind)).map(({ box }) => box);
element.append(...(title ? [make('strong', '', title)] : []), ...boxes);
return boxes.length ? [element] : [];
};
const sites = make('div', 'sites');
const target = group('place', ['mirror', 'target'], t('target'));
sites.append(...group('place', ['controller', 'broker'], target.length ? t('source') : 'Kafka'), ...target);
map.replaceChildren(...group('clients', ['producer']), sites, ...group('clients', ['consumer']), wires);
const letters = nodes.flatMap(node => node.slots.flat().map(([, [value]]) => chipName(value).length));
map.style.setProperty('--letters', String(Math.max(1, ...letters)));
map.classList.toggle('crowded', nodes.some(node => node.slots.length > 14));
map.ariaLabel = t('map');
wires.ariaHidden = 'true';
}
function buildNode({ kind, name, zone, slots: tracks }) {
const box = make('div', `node is-${kind}`);
box.dataset.machine = name;
box.role = data.lesson ? 'rowgroup' : 'img';
const tag = zone ? [make('span', 'zone', t('zone', zone))] : [];
box.appendChild(make('div', 'name')).append(make('b'), ...tag, make('small'), make('span', 'timer'));
const slots = kind === 'target' ? tracks.map(() => make('i')) : [];
if (slots.length) box.appendChild(make('div', 'slots')).append(...slots);
return { box, slots };
}
function drawMap(state) {
view.run.map.nodes.forEach((node, i) => {
const { box, slots } = drawn[i];
const [title, note] = [titleOf(node), noteOf(node, state)];
box.dataset.health = valueAt(node.health);
box.dataset.role = valueAt(node.role) ?? '';
box.classList.toggle('assigned', assignmentOf(node) != null);
box.classList.toggle('waits', note === t('gIdle'));
box.hidden = !isNeeded(node);
Object.assign(find('b', HTMLElement, box), { textContent: title, className: data.lesson ? colourOf(node.name) : '' });
find('small', HTMLElement, box).textContent = note;
drawTimer(find('.timer', HTMLElement, box), node);
slots.forEach((chip, slot) => {
const [value, look] = valueAt(node.slots[slot]) ?? [];
const textContent = value == null ? '' : chipName(value);
const title = look && LOOKS[look] ? `${textContent}: ${t(LOOKS[look])}` : textContent;
Object.assign(chip, { className: look ? `chip is-${look}` : '', textContent, title });
});
box.ariaLabel = [title, node.zone && t('zone', node.zone), note, ...findAll('.chip', box).map(chip => chip.title)].filter(Boolean).join(', ');
});
drawWires();
}
const numberOf = ({ name }) => name.match(/\d+$/)?.[0] ?? '';
function isNeeded(node) {
if (node.kind === 'controller') return isTaught('controller');
const { stops } = view.run;
const { rows } = stops.find(stop => stop.frame >= view.frame) ?? stops[stops.length - 1];
const isFollower = ['follower', 'behind'].includes(valueAt(node.role) ?? '');
const row = { producer: 'producers', broker: isFollower ? 'followers' : 'leader', consumer: 'consumers', mirror: '', target: '' }[node.kind];
return !rows || !row || rows.includes(row);
}
const LAG_SHOWN = 0.05;
function lagOf(node) {
const since = valueAt(node.lacks_since);
return data.lesson && isTaught('isr') && since != null ? view.run.times[view.frame] - since : 0;
}
const isOverdue = node => lagOf(node) > view.run.map.lag_max;
function drawTimer(timer, node) {
const [lag, limit] = [lagOf(node), view.run.map.lag_max];
timer.textContent = '';
if (lag < LAG_SHOWN * limit) return;
timer.style.setProperty('--part', String(Math.min(1, lag / limit)));
timer.textContent = t(isOverdue(node) ? 'overdue' : 'lag', (lag / 1e6).toFixed(limit < 1e7 ? 1 : 0), limit / 1e6);
}
function titleOf(node) {
const { kind, name } = node;
if (kind === 'broker') return t('broker', numberOf(node));
if (data.lesson && kind === 'consumer') return name;
if (name !== kind && name !== `${kind}-${numberOf(node)}`) return name;
const title = t(kind === 'producer' && isShop() ? 'shop' : kind);
return view.run.map.nodes.some(other => other !== node && other.kind === kind) ? `${title} ${numberOf(node)}` : title;
}
const isShop = () => data.lesson != null && view.run.stops.some(({ say }) => /\bshop\b/i.test(say?.en ?? ''));
function noteOf(node, state) {
const [health, role] = [valueAt(node.health), valueAt(node.role)];
const id = node.kind === 'broker' && data.lesson ? Number(numberOf(node)) : null;
if (health && health !== 'running') {
const isCounted = id != null && role === 'follower' && isTaught('isr');
return isCounted ? `${t(health)} · ${t('still')}` : t(health);
}
if (id != null && role === 'behind' && state.elr.includes(id) && isTaught('elr')) return t('elr');
if (role === 'leader') return `★ ${t(role)}${data.lesson && isTaught('epoch') ? ` · ${t('epoch', state.epoch)}` : ''}`;
if (role === 'active') return `★ ${t(role)}`;
if (role === 'follower' && isTaught('isr')) return isOverdue(node) ? t('still') : `${t(role)} · ${t('insync')}`;
if (role) return t(role === 'behind' && !isTaught('isr') ? 'follower' : role);
if (node.kind === 'broker') return node.note ? t('partition', node.note) : '';
if (node.kind === 'producer' && isShop()) return isTaught('producer') ? t('producer').toLowerCase() : '';
const affiliation = view.run.affiliations[node.name];
return assignmentOf(node) ?? node.note ?? (affiliation ? localized(affiliation) : '');
}
function assignmentOf({ name }) {
const { groups } = view.run;
if (!data.lesson || groups?.length !== 1 || groups[0].hidden || groups[0].other_topics) return undefined;
const { members, partitions } = groups[0];
const member = members.findIndex(([machine]) => machine === name);
if (member < 0) return undefined;
if (!valueAt(members[member][1])) return '';
const owned = partitions.filter(({ owners }) => valueAt(owners)?.includes(member));
return owned.map(partition => partition.name).join(', ') || t('gIdle');
}
function drawWires() {
const picture = svg('svg', {});
const labels = view.run.map.wires.flatMap(({ ends, state }) => {
const link = valueAt(state) ?? 'unused';
const [one, other] = ends.map(node => drawn[node].box);
if (link === 'unused' || one.hidden || other.hidden || other.matches('.waits')) return [];
const isFetch = [one, other].every(box => box.matches('.is-broker'));
const points = isFetch && one.matches('[data-role=leader], [data-role=believes]') ? curve(other, one) : curve(one, other);
const wire = picture.appendChild(svg('g', { class: `wire is-${link}` }));
wire.append(svg('path', { d: `M${pathOf(points)}` }), svg('path', { d: arrowheadOf(points) }));
if (link === 'open' && !isFetch) return [];
const label = make('span', `is-${link}`, t(link === 'open' ? 'fetch' : link));
const [x, y] = middleOf(points);
Object.assign(label.style, { left: `min(${x}px, 100% - 1.6em)`, top: `${y}px` });
return label;
});
wires.replaceChildren(picture, ...labels);
}
return { drawnNode, nodeNamed, valueAt, chipName, buildMap, drawMap, titleOf, drawWires };
})();
modules.rows = (() => {
const { isDeletion } = modules.data;
const { placeOf } = modules.lane;
const { titleOf, valueAt } = modules.map;
const { position } = modules.run;
const { isTaught } = modules.terms;
const { view } = modules.view;
const { recordName, t } = modules.words;
const epochClass = epoch => `e${isTaught('epoch') ? epoch % 6 : 0}`;
const classes = (...names) => names.filter(Boolean).join(' ');
const partitionOf = broker => view.run.partitions?.[view.run.brokers.indexOf(broker)] ?? '';
function transactionOf(record) {
if (record?.transaction === 'open') return { className: 'tx-open', label: ` ${t('lOpenTx')}` };
if (record?.transaction === 'aborted') return { className: 'tx-aborted', label: ` ${t('lAborted')}` };
return { className: '', label: '' };
}
function withKey(cell) {
const { keys, tombstones } = view.run;
const value = Number(cell.value);
if (!keys?.[value]) return cell;
const keyed = { ...cell, superscript: keys[value], className: `${cell.className} keyed` };
if (!tombstones?.includes(value)) return keyed;
return { ...keyed, text: `${cell.text}∅`, className: `${keyed.className} tombstone`, label: `${cell.label} ${t('lTombstone')}` };
}
const BADGES = { sent: '', ok: '✓', none: '', failed: '✗', unknown: '?' };
const LABELS = { sent: 'lWait', ok: 'lAck', none: 'lWait', failed: 'lFailed', unknown: 'lWait' };
const KNOWN_OUTCOMES = { acked: 'ok', failed: 'failed' };
function producerRow(lane, state, node) {
lane.setHeader(titleOf(node), [{ text: t('sendsTo', view.run.partition) }]);
const sent = node.slots.map(slot => valueAt(slot)).filter(slot => slot != null);
return sent.map(([value, look]) => {
const record = state.records.get(value);
const outcome = KNOWN_OUTCOMES[look] ?? record?.outcome ?? 'sent';
const isLost = look === 'lost';
const transaction = transactionOf(record);
return {
key: String(value),
value,
text: recordName(value),
className: classes('r', outcome, isLost && 'lost', transaction.className),
badge: BADGES[outcome],
label: `${t('life', recordName(value))}: ${t(isLost ? 'lLost' : LABELS[outcome])}${transaction.label}`,
};
});
}
function brokerRow(lane, state, id) {
if (view.run.partitions) {
lane.setHeader(t('partition', partitionOf(id)), [{ text: t('on', id) }]);
return logCells(state, id).map(withKey);
}
const { up, power, believesItLeads } = state.brokers[id];
const leads = state.leader === id;
const isInSync = state.isr.includes(id);
const notes = [];
if (up) {
const isEligible = state.elr.includes(id) && isTaught('elr');
if (isTaught('isr') || isEligible) notes.push({ text: t(isInSync ? 'insync' : isEligible ? 'elr' : 'behind') });
if (believesItLeads && !leads) notes.push({ text: t('believes'), className: 'warn' });
} else {
notes.push({ text: t(power ? 'stopped' : 'dark'), className: 'warn' });
if (isInSync && !leads && isTaught('isr')) notes.push({ text: t('still') });
}
const text = isTaught('epoch') ? `${t('leader')} · ${t('epoch', state.epoch)}` : t('leader');
const pill = { text, className: epochClass(state.epoch) };
lane.setHeader(t('broker', id), notes, leads ? [pill] : []);
lane.row.classList.toggle('down', !up);
return logCells(state, id).map(withKey);
}
function logCells(state, id) {
const { log, hw, disk } = state.brokers[id];
const entries = Object.values(state.brokers).flatMap(broker => [...broker.log.values()]);
const { partitions } = view.run;
const [hasEpochs, hasWatermark] = [!partitions && isTaught('epoch'), !partitions && isTaught('hw')];
const hasSeveralEpochs = hasEpochs && entries.some(entry => entry.epoch !== state.epoch);
return [...log].map(([offset, { value, epoch, removal }]) => {
const key = position(offset, epoch);
const isMarker = state.markers.has(key);
const text = isMarker ? (state.markers.get(key) ? '✓' : '✗') : value < 0 ? '·' : recordName(value);
const place = `${t('life', text)}, ${t('offset')} ${offset}${hasEpochs ? `, ${t('epoch', epoch)}` : ''}`;
if (removal) {
const className = classes('ghost', isDeletion(removal) && 'mild');
return { key: `removed ${key}`, offset, value, text, className, label: `${place}: ${t(removal)}` };
}
const isOpen = hasWatermark && offset >= hw;
const isUnaware = isOpen && state.committed.has(key);
const transaction = transactionOf(state.records.get(value));
const className = classes(
epochClass(epoch),
isOpen && 'open',
isUnaware && 'unaware',
offset < disk && 'disk',
isMarker ? 'marker' : transaction.className,
);
const superscript = hasSeveralEpochs && log.get(offset - 1)?.epoch !== epoch ? `e${epoch}` : '';
const status = isOpen ? t(isUnaware ? 'lUnaware' : 'lOpen') : '';
const label = `${isMarker ? t('lMarker') : `${place}.`} ${status}${transaction.label}`;
return { key, offset, value, text, className, superscript, label };
});
}
function brokerBars(lane, { brokers, leader, stable }, id) {
const { up, hw, log } = brokers[id];
const { from, partitions, details } = view.run;
if (partitions) return;
const expired = [...log].flatMap(([offset, { removal }]) => (removal === 'expired' ? offset : []));
const hasStart = details?.includes('log-start') && (from === 0 || expired.length > 0);
const start = lane.setBar('start', hasStart ? Math.max(-1, ...expired) + 1 : null, t('logStart'));
start?.classList.toggle('left', expired.length > 2);
lane.setBar('lso', up && leader === id && stable != null && placeOf(stable) < placeOf(hw) ? stable : null, t('lso'));
const bar = lane.setBar('hw', up && isTaught('hw') ? hw : null, leader === id ? t('hw') : '');
bar?.classList.toggle('late', placeOf(hw) < placeOf(brokers[leader]?.hw ?? 0));
}
function readerRow(lane, state, index) {
const { name, group, broker } = view.run.readers[index];
const { log, onlyOnTarget, skipped } = state.readers[index];
const note = { text: group ? t('group', group) : t('readsFrom', view.run.partition) };
if (broker) lane.setHeader(name, [{ text: partitionOf(broker) }, ...(group ? [note] : [])], []);
else lane.setHeader(name, [note]);
const read = (value, times) => ({
value,
text: recordName(value),
className: classes('read', times > 1 && 'again'),
superscript: times > 1 ? `×${times}` : '',
label: t('read', name, t('one', recordName(value))),
});
const passed = value => ({ value, text: recordName(value), className: 'ghost skipped', label: t('skipped', name, recordName(value)) });
return [
...[...log].map(([offset, { value, times }]) => ({ key: `${offset}/${value}`, offset, ...read(value, times) })),
...[...skipped].map(([offset, value]) => ({ key: `skipped ${offset}`, offset, ...passed(value) })),
...[...onlyOnTarget].map(([value, times]) => ({ key: `target ${value}`, ...read(value, times) })),
];
}
function readerBars(lane, state, index) {
const isShown = view.run.readers[index].group && (!view.run.partitions || isTaught('offset'));
lane.setBar('commit', isShown ? state.readers[index].commit : null, t('commit'));
}
return { epochClass, producerRow, brokerRow, brokerBars, readerRow, readerBars };
})();
modules.details = (() => {
const { make } = modules.dom;
const { view } = modules.view;
const { t } = modules.words;
const DETAILS = {
flushed: ['dStorage'],
segments: ['dSegments', 'dSegmentsSay'],
batches: ['dBatches', 'dBatchesSay'],
index: ['dIndex', 'dIndexSay'],
timestamps: ['dTimestamps', 'dSeconds'],
'time-index': ['dTimeIndex', 'dSeconds'],
};
function drawDetail(lane, state, detail) {
const [name, ...notes] = DETAILS[detail].map(key => t(key));
lane.setHeader(
name,
notes.map(text => ({ text })),
);
const spans = detail === 'flushed' ? flushedSpans(state) : (state.files[detail] ?? []);
const boxes = spans.map(({ from, to, text }) => {
const box = make('span', 'span', text.replace(' · ', to - from < 3 ? '\n' : ' · '));
box.setAttribute('role', 'gridcell');
box.title = text;
box.style.gridArea = `1 / ${from - view.run.from + 1} / 2 / ${to - view.run.from + 1}`;
return box;
});
lane.track.replaceChildren(...boxes);
}
function flushedSpans(state) {
const { log, disk } = state.brokers[view.run.brokers[0]];
const held = [...log].flatMap(([offset, { removal }]) => (removal ? [] : offset));
const [from, to] = [Math.min(...held), Math.max(...held) + 1];
const spans = [
{ from, to: Math.min(disk, to), text: t('onDisk') },
{ from: Math.max(disk, from), to, text: t('inCache') },
];
return spans.filter(span => span.from < span.to);
}
return { DETAILS, drawDetail };
})();
modules.groups = (() => {
const { make } = modules.dom;
const { valueAt } = modules.map;
const { colourOf } = modules.terms;
const { $, view } = modules.view;
const { t } = modules.words;
const HARMS = { skipped: 'gSkipped', exhausted: 'gExhausted', reprocessed: 'gReprocessed' };
const IDLE_MAX = 8;
const offsets = (first, last) => (first === last ? String(first) : `${first}–${last}`);
const someRanges = ranges => ranges.slice(0, 3).map(([first, last]) => offsets(first, last)).join(', ') + (ranges.length > 3 ? ', …' : '');
function drawGroups() {
$('.groups').replaceChildren(...(view.run.groups ?? []).map(drawGroup));
}
function chip(group, member) {
const [name] = group.members[member];
return make('b', `member ${colourOf(name) || `e${member % 6}`}`, name);
}
function drawGroup(group) {
const { name, is_shared, partitions, hidden, other_topics } = group;
const title = make('h3', '', t(is_shared ? 'gShare' : 'gGroup', name));
if (other_topics) title.append(t('gTopic', view.run.topic, other_topics + 1));
if (hidden) title.append(` ${t('gPart', partitions.length, partitions.length + hidden)}`);
const largest = Math.max(1, ...partitions.flatMap(({ end, committed }) => [...end, ...committed].map(([, offset]) => offset)));
const element = make('section', 'group');
element.append(title, ...partitions.map(partition => drawPartition(group, partition, largest)), drawIdle(group));
return element;
}
function drawIdle(group) {
const owners = new Set(group.partitions.flatMap(partition => valueAt(partition.owners) ?? []));
const members = group.members.map(([, runs], member) => ({ member, isRunning: valueAt(runs) }));
const idle = members.filter(({ member, isRunning }) => isRunning != null && !owners.has(member));
const list = make('p', 'idle');
for (const { member, isRunning } of idle.slice(0, IDLE_MAX)) {
const state = isRunning ? (group.hidden || group.other_topics ? 'gElsewhere' : 'gIdle') : 'stopped';
const item = list.appendChild(make('span', isRunning ? '' : 'warn'));
item.append(chip(group, member), ` ${t(state)}`);
}
const rest = idle.slice(IDLE_MAX);
const running = rest.filter(({ isRunning }) => isRunning).length;
const stopped = rest.length - running;
if (running) list.append(make('span', '', t('gMoreRunning', running)));
if (stopped) list.append(make('span', 'warn', t('gMoreStopped', stopped)));
return list;
}
function drawPartition(group, partition, largest) {
const [end = 0, position, committed] = [partition.end, partition.position, partition.committed].map(track => valueAt(track));
const owners = make('div', 'owners');
const chips = (valueAt(partition.owners) ?? []).map(member => chip(group, member));
owners.append(make('span', '', partition.name), ...(chips.length ? chips : [make('em', '', t('gNobody'))]));
const bar = make('div', 'progress');
bar.ariaHidden = 'true';
const draw = (className, from, to) => {
const part = bar.appendChild(make('i', className));
Object.assign(part.style, { left: `${(100 * from) / largest}%`, width: `${(100 * (to - from)) / largest}%` });
};
draw('is-written', 0, end);
draw('is-passed', 0, position ?? 0);
const numbers = make('p', 'numbers');
if (position != null) numbers.append(make('span', 'is-passed', t(group.is_shared ? 'gFurthest' : 'gPosition', position)));
if (committed != null) numbers.append(make('span', 'is-commit', t(group.is_shared ? 'gStart' : 'gCommitted', committed)));
numbers.append(make('span', 'is-written', t('gEnd', end)));
for (const [harm, word] of Object.entries(HARMS)) {
const ends = partition.marks.flatMap(mark => {
const last = valueAt(mark.last);
return mark.harm === harm && last != null ? [[mark.first, last]] : [];
});
for (const [first, last] of ends) draw(`is-${harm}`, first, last + 1);
if (ends.length) numbers.append(make('span', `is-${harm}`, t(word, someRanges(ends))));
}
if (committed != null) draw('is-commit', committed, committed);
const row = make('div', 'partition');
row.append(owners, bar, numbers);
return row;
}
return { someRanges, drawGroups };
})();
modules.board = (() => {
const { findAll, make } = modules.dom;
const { data } = modules.data;
const { DETAILS, drawDetail } = modules.details;
const { someRanges } = modules.groups;
const { Lane } = modules.lane;
const { drawnNode, nodeNamed } = modules.map;
const { brokerBars, brokerRow, producerRow, readerBars, readerRow } = modules.rows;
const { range } = modules.run;
const { isTaught, labelWithTerm } = modules.terms;
const { $, root, view } = modules.view;
const { recordName, t } = modules.words;
const board = $('.board');
let lanes;
let digits = 1;
let columns = 1;
const isNarrow = () => innerWidth <= 640;
function buildBoard(columnsMin = 0) {
const { partition, from, to, log_end, about, map, brokers, readers, partitions, details = [] } = view.run;
board.setAttribute('aria-label', t('board', partition, from, to - 1));
const title = [partitions ? t('logs') : t('board', partition, from, to - 1)];
if (!partitions && (from > 0 || to < log_end)) title.push(t('part', log_end - 1));
const harmed = someRanges(about?.offsets ?? []);
if (harmed) title.push(t('harmed', harmed));
$('.closeup h3').textContent = title.join(' · ');
const senders = map.nodes.filter(({ kind, slots }) => kind === 'producer' && slots.length);
const names = senders.flatMap(({ slots }) => slots.map(([[, [value]]]) => recordName(value)));
digits = Math.max(String(to).length, ...names.map(name => name.length));
columns = Math.max(to - from, ...(data.lesson ? senders.map(({ slots }) => slots.length) : []), columnsMin);
board.style.setProperty('--n', String(columns));
board.classList.toggle('long', digits > 3);
if (!data.lesson) digits = Math.max(digits, `@${to}`.length);
lanes = {
producers: new Map(senders.map(node => [map.nodes.indexOf(node), new Lane('sends')])),
brokers: brokers.map(() => new Lane('')),
details: new Map(details.filter(name => name in DETAILS).map(name => [name, new Lane('detail')])),
readers: readers.map(() => new Lane(partitions ? 'reader part' : 'reader')),
};
if (data.lesson) putRowsIntoMachines();
else stackRows();
fitCells();
}
function putRowsIntoMachines() {
const { brokers, readers } = view.run;
for (const [node, lane] of lanes.producers) drawnNode(node).box.append(lane.row);
for (const [i, id] of brokers.entries()) nodeNamed(`broker-${id}`).append(lanes.brokers[i].row);
for (const lane of lanes.details.values()) nodeNamed(`broker-${brokers[0]}`).append(lane.row);
for (const [i, { name }] of readers.entries()) nodeNamed(name).append(lanes.readers[i].row);
$('.place').append(ruler());
board.replaceChildren($('.map'));
}
function stackRows() {
const { readers } = view.run;
const groups = [...new Set(readers.map(({ group }) => group))];
const byGroup = groups.flatMap(group => lanes.readers.filter((_, i) => readers[i].group === group));
const below = [...lanes.brokers, ...lanes.details.values(), ...byGroup];
const above = [...lanes.producers.values()];
board.replaceChildren(...above.map(lane => lane.row), ruler(), ...below.map(lane => lane.row));
}
function ruler() {
const { from, to } = view.run;
const stride = to > 999 ? 5 : to > 99 ? 2 : 1;
const name = make('div', 'who');
name.append(labelWithTerm(t('offset')));
const numbers = make('div', 'lane');
numbers.append(...range(from, to).map(offset => make('i', '', offset % stride ? '' : offset)));
const row = make('div', 'row ruler');
row.setAttribute('aria-hidden', 'true');
row.append(name, numbers);
return row;
}
function drawBoard(state, isAnimated) {
for (const [node, lane] of lanes.producers) lane.setCells(producerRow(lane, state, view.run.map.nodes[node]), isAnimated);
lanes.brokers.forEach((lane, i) => {
lane.setCells(brokerRow(lane, state, view.run.brokers[i]), isAnimated);
brokerBars(lane, state, view.run.brokers[i]);
});
for (const [name, lane] of lanes.details) drawDetail(lane, state, name);
lanes.readers.forEach((lane, i) => {
lane.setCells(readerRow(lane, state, i), isAnimated);
readerBars(lane, state, i);
});
$('.ruler').hidden = !isTaught('offset');
const marked = String(view.record ?? view.run.about?.value);
const cells = findAll('.c', board);
for (const cell of cells) cell.classList.toggle('chosen', cell.dataset.value === marked);
if (!isAnimated && cells.length && !cells.some(cell => cell.tabIndex === 0)) cells[0].tabIndex = 0;
}
function fitCells() {
if (data.lesson) {
const lane = findAll('.lane', board).find(lane => lane.clientWidth > 0);
const step = Math.floor(((lane?.clientWidth ?? 0) - 6) / columns);
const isDense = step < 25;
board.classList.toggle('dense', isDense);
root.style.setProperty('--c', `${Math.min(44, step - (isDense ? 1 : 3))}px`);
return;
}
const names = isNarrow() ? 0 : 10.5 * parseFloat(getComputedStyle(document.documentElement).fontSize);
const width = Math.floor((board.clientWidth - 10 - names) / columns) - 3;
const fitted = width < 22 ? 27 : Math.min(44, width);
root.style.setProperty('--c', `${Math.max(fitted, digits > 3 ? digits * 7 + 9 : 0)}px`);
}
function fadeEdge() {
board.classList.toggle('more', !data.lesson && board.scrollLeft + board.clientWidth < board.scrollWidth - 8);
}
function scrollBoard() {
const cells = findAll('.row:not(.sends) .c', board).sort((a, b) => b.offsetLeft - a.offsetLeft);
const cell = cells.find(cell => cell.matches('.chosen')) ?? cells[0];
if (cell && board.scrollWidth > board.clientWidth) {
const names = isNarrow() ? 0 : $('.board .who').offsetWidth;
const least = cell.offsetLeft + 2 * cell.offsetWidth - (board.clientWidth - names);
board.scrollLeft = Math.max(least, Math.min(board.scrollLeft, cell.offsetLeft - cell.offsetWidth));
}
fadeEdge();
}
function focusNeighbour(cell, direction) {
const cells = findAll('.c', board);
const here = cell.getBoundingClientRect();
const candidates = cells.flatMap(other => {
const there = other.getBoundingClientRect();
const [x, y] = [there.x - here.x, there.y - here.y];
const ahead = x * direction.x + y * direction.y;
const aside = direction.x ? Math.abs(y) * 99 : Math.abs(x);
return ahead > 4 ? { other, distance: ahead + aside } : [];
});
const next = candidates.sort((a, b) => a.distance - b.distance)[0]?.other;
if (!next) return;
for (const other of cells) other.tabIndex = other === next ? 0 : -1;
next.focus();
}
return { buildBoard, drawBoard, fitCells, fadeEdge, scrollBoard, focusNeighbour };
})();
modules.sentences = (() => {
const { data } = modules.data;
const { isDeletion } = modules.data;
const { position, range } = modules.run;
const { apply, stateAt } = modules.state;
const { localized, recordName, t } = modules.words;
const MINOR = ['hw', 'disk', 'leads', 'follows', 'stable'];
const GONE = { neither: 'gone', earlier: 'goneEarlier', later: 'goneLater', both: 'goneBoth' };
function caption(run, frame) {
const written = run.stops.find(stop => stop.frame === frame && stop.say)?.say;
return introducer(run)(written ? localized(written) : summary(run, frame));
}
function introducer(run) {
const unnamed = new Map(Object.entries(run.affiliations));
const introduce = word => {
const affiliation = unnamed.get(word);
unnamed.delete(word);
return affiliation ? t('introduced', word, localized(affiliation)) : word;
};
return (/** @type {string} */ text) => text.replace(/[\w-]+/g, introduce).replaceAll('） ', '）');
}
function summary(run, frame) {
if (frame === 0) return t('start');
if (frame === run.times.length - 1 && run.ends[frame] === run.ends[frame - 1]) return t('end');
const state = stateAt(run, frame - 1);
const major = new Set();
const minor = new Set();
const changes = run.changes.slice(run.ends[frame - 1], run.ends[frame]);
const hit = changes.flatMap(change => (change.kind === 'fault' ? change.brokers : []));
for (const change of changes) {
const text = change.kind === 'down' && hit.includes(change.broker) ? '' : sentence(run, change, state);
if (text) (MINOR.includes(change.kind) ? minor : major).add(text);
apply(state, change);
}
const texts = [...(major.size ? major : minor)];
return texts.length > 4 ? `${texts.slice(0, 3).join(' ')} (${t('more', texts.length - 3)})` : texts.join(' ');
}
function sentence(run, change, state) {
switch (change.kind) {
case 'sent':
case 'acked':
case 'noack':
return t(change.kind, recordName(change.value), change.client);
case 'mirrored':
case 'missing':
case 'redirected':
case 'unwritten':
return t(change.kind, recordName(change.value));
case 'failed':
case 'unknown': {
const error = localized(data.errors?.[change.error] ?? { en: change.error });
return t(change.kind, recordName(change.value), change.client, error);
}
case 'lost':
if (run.mirrored.has(change.value)) return t('onlyMirrored', recordName(change.value));
return t(isDeletion(change.removal) ? 'deleted' : 'lost', recordName(change.value));
case 'back':
return t('back1', recordName(change.value));
case 'has': {
const { broker, offset, epoch, values } = change;
const isMarker = values.every(value => value < 0) && run.markers.has(position(offset, epoch));
if (isMarker) return state.leader === broker ? '' : t('copied', broker, t('marker'), offset);
return t(run.partitions ? 'stored' : state.leader === broker ? 'wrote' : 'copied', broker, records(values), offset);
}
case 'gone': {
const { log } = state.brokers[change.broker];
const values = range(change.from, change.to).map(offset => log.get(offset)?.value ?? -1);
return t(GONE[change.beyond], change.broker, records(values), t(change.removal));
}
case 'roles': {
const { leader, epoch, isr } = change;
if (leader < 0) return t('nobody');
if (leader === state.leader && epoch === state.epoch) return t('isr', isr.join(', '));
return `${t('leads', leader, epoch, state.reason && t(state.reason))} ${t('isr', isr.join(', '))}`;
}
case 'down':
return t(change.powerLost ? 'power' : 'stopped1', change.broker);
case 'up':
return t('up', change.broker);
case 'halted':
return t(change.powerLost ? 'haltedDark' : 'halted', change.machine);
case 'restarted':
case 'elected':
case 'deposed':
return t(change.kind, change.machine);
case 'owns': {
const { machine, partitions } = change;
const group = run.groups?.find(({ members }) => members.some(([name]) => name === machine));
if (group?.other_topics) return t(partitions.length ? 'ownsOfTopic' : 'ownsNothingOfTopic', machine, partitions.join(', '), run.topic);
return t(partitions.length ? 'owns' : 'ownsNothing', machine, partitions.join(', '));
}
case 'failedover':
return t('failedover');
case 'readthere':
return t('readthere', change.machine, recordName(change.value));
case 'fault':
case 'healed':
return t(change.kind, localized(run.faults[change.fault]));
case 'read':
return t('read', run.readers[change.reader].name, records(change.values));
case 'skipped':
return t('skipped', run.readers[change.reader].name, recordName(change.value));
case 'commit':
return t('commits', run.readers[change.reader].name, change.offset);
case 'chosen':
case 'open':
case 'files':
return '';
case 'ended': {
const written = change.values.length ? records(change.values) : t('others');
return t(change.isCommit ? 'txCommitted' : 'txAborted', written, change.offset);
}
case 'hw':
if (change.offset < state.brokers[change.broker].hw) return t('forgot', change.broker, change.offset);
return t(state.leader === change.broker ? 'reached' : 'learned', change.broker, change.offset);
case 'disk':
return t('flushed', change.broker, change.offset);
case 'leads':
return t('begins', change.broker, change.epoch);
case 'follows':
return change.leader < 0 ? t('nobody') : t('follows', change.broker, change.leader);
case 'stable':
return t('stable', change.offset);
}
}
function records(values) {
const known = values.filter(value => value >= 0);
if (known.length < 2) return t('one', known.map(recordName)[0] ?? '?');
const firsts = known.filter((value, i) => known[i - 1] !== value - 1).map(recordName);
const lasts = known.filter((value, i) => known[i + 1] !== value + 1).map(recordName);
return t('many', firsts.map((first, i) => (first === lasts[i] ? first : `${first}–${lasts[i]}`)).join(', '));
}
return { caption, introducer, sentence };
})();
modules.events = (() => {
const { sentence } = modules.sentences;
const { apply, initialState } = modules.state;
const { recordName, t } = modules.words;
const readerMachine = index => `reader-${index}`;
function lifeOf(run, value) {
const state = initialState(run);
const events = [];
const offsets = new Map();
const readersPastIt = new Set();
const record = t('one', recordName(value));
let isCommitted = false;
const lastAt = machine => events.findLast(event => event.machine === machine);
for (const change of run.changes) {
const add = event => events.push({ at: change.at, text: sentence(run, change, state), ...event });
const leader = run.partitions ? [...offsets.keys()][0] : state.leader;
const held = ('broker' in change ? offsets.get(change.broker) : undefined) ?? NaN;
if ('value' in change && change.value === value) {
if (change.kind === 'lost' || change.kind === 'missing' || change.kind === 'unwritten') add({ isLoss: true });
else if (change.kind === 'skipped') add({ machine: readerMachine(change.reader), isLoss: true });
else if (change.kind === 'mirrored' || change.kind === 'readthere') add({});
else add({ machine: 'producer', cause: change.kind === 'acked' ? lastAt(leader) : undefined });
} else if (change.kind === 'has' && change.values.includes(value)) {
const offset = change.offset + change.values.indexOf(value);
const leads = run.partitions || leader === change.broker;
offsets.set(change.broker, offset);
const text = t(run.partitions ? 'stored' : leads ? 'wrote' : 'copied', change.broker, record, offset);
add({ text, machine: change.broker, cause: lastAt(leads ? 'producer' : state.leader) });
} else if (change.kind === 'gone' && change.from <= held && held < change.to) {
offsets.delete(change.broker);
isCommitted = false;
add({ text: t('gone', change.broker, record, t(change.removal)), machine: change.broker, isLoss: true });
} else if (change.kind === 'hw' && change.broker === state.leader && change.offset > held && !isCommitted) {
isCommitted = true;
const cause = events.findLast(({ machine }) => machine !== change.broker && offsets.has(machine));
add({ text: t('covered', change.broker, recordName(value)), machine: change.broker, cause });
} else if (change.kind === 'read' && change.values.includes(value)) {
const text = t('read', run.readers[change.reader].name, record);
add({ text, machine: readerMachine(change.reader), cause: lastAt(leader) });
} else if (change.kind === 'ended' && change.values.includes(value)) {
add({ machine: state.leader });
} else if (change.kind === 'commit' && !readersPastIt.has(change.reader)) {
const { broker } = run.readers[change.reader];
if ([...offsets.values()].some(offset => offset < change.offset) && (broker ?? leader) === leader) {
readersPastIt.add(change.reader);
add({ machine: readerMachine(change.reader) });
}
}
apply(state, change);
}
return events;
}
return { readerMachine, lifeOf };
})();
modules.flights = (() => {
const { findAll, make } = modules.dom;
const { chipName, drawnNode, valueAt } = modules.map;
const { frameAt } = modules.run;
const { $, view } = modules.view;
const { centreOf, curve, pathOf } = modules.wires;
const LEG_MS = 750;
const isFetched = ([, , , route]) => route.every(node => view.run.map.nodes[node].kind === 'broker');
const routeOf = flight => (isFetched(flight) ? [flight[3][1], ...flight[3]] : flight[3]);
const msOf = flight => LEG_MS * (routeOf(flight).length - 1);
const GAP_MS = 400;
function schedule(first, last, msMax) {
const { run } = view;
const flights = run.map.flights.filter(([, at]) => at > run.times[first] && at <= run.times[last]);
const due = Array(first + 1).fill(0);
for (let frame = first + 1; frame <= last; frame++) {
const arrivals = flights.filter(([, at]) => at === run.times[frame]);
const landings = arrivals.map(flight => due[Math.min(frameAt(run, flight[0]), frame - 1)] + msOf(flight));
const gap = Math.min(GAP_MS, (run.times[frame] - run.times[frame - 1]) / 2000);
due.push(Math.max(due[frame - 1] + gap, ...landings));
}
const pace = Math.min(1, msMax / due[last]);
return {
due: due.map(ms => ms * pace),
flights: flights.map(flight => {
const to = due[frameAt(run, flight[1])] * pace;
return { flight, from: to - msOf(flight) * pace, to };
}),
};
}
let flying = new Map();
function drawFlights(flights, ms) {
const before = flying;
flying = new Map();
for (const { flight, from, to } of flights) {
if (ms < from || ms >= to || flight[3].some(node => drawnNode(node).box.hidden)) continue;
const element = before.get(flight) ?? launch(flight);
const percent = 50 - 50 * Math.cos((Math.PI * (ms - from)) / (to - from));
element.style.offsetDistance = `${percent}%`;
element.classList.toggle('is-request', isFetched(flight) && percent < 50);
flying.set(flight, element);
}
for (const [flight, element] of before) if (!flying.has(flight)) element.remove();
}
function placeIn(index, value, slot) {
const { box, slots } = drawnNode(index);
const cell = slot != null && slots.length ? slots[slot] : findAll(`.c[data-value="${value}"]`, box).at(-1);
if (cell) return centreOf(cell);
const lane = box.querySelector('.lane');
if (!lane || slot == null || !box.matches('.is-broker')) return null;
const { gridTemplateColumns, columnGap, paddingLeft } = getComputedStyle(lane);
const [width, gap, padding] = [gridTemplateColumns, columnGap, paddingLeft].map(parseFloat);
const [x, y] = centreOf(lane);
return [x - lane.clientWidth / 2 + padding + slot * (width + gap) + width / 2, y];
}
function launch(flight) {
const [, at, cargo, , slot] = flight;
const route = routeOf(flight);
const [first, last] = [route[0], route[route.length - 1]];
const value = slot == null ? null : (valueAt(view.run.map.nodes[last].slots[slot], at)?.[0] ?? -1);
const name = value == null ? '★' : chipName(value);
const legs = route.slice(1).map((node, i) => pathOf(curve(drawnNode(route[i]).box, drawnNode(node).box)));
const start = isFetched(flight) ? null : placeIn(first, value, null);
const parts = [start, ...legs, placeIn(last, value, slot)];
const element = make('i', `chip flight is-${cargo}`, cargo === 'ack' ? '✓' : name);
element.ariaHidden = 'true';
element.style.offsetPath = `path('M${parts.filter(Boolean).join('L')}')`;
return $('.map').appendChild(element);
}
return { schedule, drawFlights };
})();
modules.legend = (() => {
const { findAll, make } = modules.dom;
const { data } = modules.data;
const { epochClass } = modules.rows;
const { isTaught } = modules.terms;
const { $ } = modules.view;
const { recordName, t } = modules.words;
const SAMPLE = data.lesson ? 0 : 7;
const PRODUCER = data.lesson ? 'lProducer' : 'lNumbered';
const EPOCHS = '.row:not(.reader) .c:not(.keyed) sup';
const DONE = '.lane > [class^="c e"]:not(.open, .marker, .tx-open, .tx-aborted)';
const SYMBOLS = [
{ key: 'lWait', selector: '.r:not(.ok, .lost, .failed)', className: 'c r sent' },
{ key: 'lFailed', selector: '.r.failed', className: 'c r failed', badge: '✗' },
{ key: 'lAck', selector: '.r.ok:not(.lost)', className: 'c r ok', badge: '✓' },
{ key: 'lLost', selector: '.r.lost', className: 'c r lost' },
{ key: 'lDone', selector: DONE, className: 'c e0' },
{ key: 'lOpen', selector: '.open:not(.unaware)', className: 'c e0 open' },
{ key: 'lUnaware', selector: '.unaware', className: 'c e0 open unaware' },
{ key: 'lMoved', selector: '.moved', className: 'c e0', text: '@3' },
{ key: PRODUCER, selector: '.c.numbered', className: 'c e0', text: recordName(1e6 + SAMPLE) },
{ key: 'lEpoch', selector: EPOCHS, className: 'c' },
{ key: 'lGhost', selector: '.ghost:not(.mild, .skipped)', className: 'c ghost' },
{ key: 'lDeleted', selector: '.ghost.mild', className: 'c ghost mild' },
{ key: 'lTombstone', selector: '.tombstone:not(.ghost)', className: 'c e0 tombstone', text: '∅' },
{ key: 'lSkipped', selector: '.skipped', className: 'c ghost skipped' },
{ key: 'lDisk', selector: '.disk', className: 'c e0 disk' },
{ key: 'lOpenTx', selector: '[class^="c e"].tx-open', className: 'c e0 tx-open' },
{ key: 'lAborted', selector: '[class^="c e"].tx-aborted', className: 'c e0 tx-aborted' },
{ key: 'lMarker', selector: '.marker', className: 'c e0 marker', text: '✓' },
{ key: 'lHw', selector: '.hw.late', className: 'bar hw', text: '' },
{ key: 'lLso', selector: '.lso', className: 'bar lso', text: '' },
];
function drawLegend() {
const board = $('.board');
const epoch = Math.max(0, ...findAll(EPOCHS, board).map(mark => Number(mark.textContent.slice(1))));
const present = SYMBOLS.filter(({ key, selector }) => findAll(selector, board).some(cell => !cell.closest('[hidden]')) && (key !== 'lDone' || isTaught('hw')));
const items = present.map(({ key, className, text = recordName(SAMPLE), badge }) => {
const symbol = make('span', className, text);
symbol.setAttribute('aria-hidden', 'true');
if (badge) symbol.append(make('u', '', badge));
if (key === 'lEpoch') {
symbol.classList.add(epochClass(epoch));
symbol.append(make('sup', '', `e${epoch}`));
}
const item = make('li');
item.append(symbol, t(key, epoch, recordName(SAMPLE)));
return item;
});
$('.legend').replaceChildren(...items);
}
return { drawLegend };
})();
modules.overview = (() => {
const { make } = modules.dom;
const { epochClass } = modules.rows;
const { frameAt, range } = modules.run;
const { apply, stateAt } = modules.state;
const { $, svg, view } = modules.view;
const { localized, t } = modules.words;
const panel = $('.whole');
const duration = () => view.run.end || 1;
function drawOverview(controls) {
const { run } = view;
$('.overview').hidden = !run.rates;
$('.overview summary').textContent = t('whole');
panel.replaceChildren();
if (!run.rates) return;
const faults = faultBars(run);
const charts = [
...(faults.length ? [{ name: t('faults'), bars: faults }] : []),
...run.brokers.map(id => ({ name: t('broker', id), bars: roleBars(run, id) })),
...rateCharts(run.rates),
];
const end = duration();
const scale = make('div');
scale.append(...range(0, 6).map(i => make('span', '', t('s', ((end * i) / 5e6).toFixed(end < 2e7 ? 1 : 0)))));
const axis = make('div', 'axis');
axis.append(make('span'), scale);
panel.append(drawKey(charts), ...charts.map(chart => drawChart(chart, controls)), axis, make('div', 'cursor'));
}
const COLOURS = { hit: 'faults', lead: 'cLead', isr: 'insync', elr: 'elr', off: 'cOff', sent: 'sends', acked: 'cAcked', gone: 'cGone', late: 'cLate' };
function drawKey(charts) {
const bars = charts.flatMap(chart => chart.bars);
const key = make('ul', 'key');
for (const [name, word] of Object.entries(COLOURS)) {
const bar = bars.find(({ className }) => className.split(' ')[0] === name);
if (!bar) continue;
const sample = svg('svg', { viewBox: '0 0 10 10', 'aria-hidden': 'true' });
sample.append(svg('rect', { width: 10, height: name === 'off' ? 2 : 10, y: name === 'off' ? 8 : 0, class: bar.className }));
key.appendChild(make('li')).append(sample, t(word));
}
return key;
}
function moveCursor() {
const chart = panel.querySelector('div > svg')?.getBoundingClientRect();
if (!chart) return;
const part = view.run.times[view.frame] / duration();
$('.cursor').style.top = `${chart.top - panel.getBoundingClientRect().top}px`;
$('.cursor').style.left = `${chart.left - panel.getBoundingClientRect().left + part * chart.width}px`;
}
function drawChart({ name, bars, className }, controls) {
const x = at => Math.round(Math.min(at / duration(), 1) * 1e4) / 10;
const picture = svg('svg', { viewBox: '0 0 1000 100', preserveAspectRatio: 'none', 'aria-hidden': 'true' });
for (const { from, to, className, height, title } of bars) {
const bar = svg('rect', {
x: x(from),
width: Math.max(1, x(to) - x(from)),
y: 100 - height,
height,
class: className,
});
if (title) bar.append(svg('title', {}, title));
picture.append(bar);
}
picture.onclick = event => {
const box = picture.getBoundingClientRect();
controls.go(frameAt(view.run, ((event.clientX - box.left) / box.width) * duration()));
};
const row = make('div', className);
row.append(make('span', '', name), picture);
return row;
}
function faultBars(run) {
const bars = [];
const starts = new Map();
const close = (fault, to) => {
const from = starts.get(fault);
if (from != null) bars.push({ from, to, className: 'hit', height: 100, title: localized(run.faults[fault]) });
starts.delete(fault);
};
for (const change of run.changes) {
if (change.kind === 'fault') starts.set(change.fault, change.at);
if (change.kind === 'healed') close(change.fault, change.at);
}
for (const fault of starts.keys()) close(fault, duration());
return bars;
}
function roleBars(run, id) {
const state = stateAt(run, 0);
const role = () => {
if (!state.brokers[id].up) return 'off';
if (state.leader === id) return `lead ${epochClass(state.epoch)}`;
if (state.isr.includes(id)) return 'isr';
return state.elr.includes(id) ? 'elr' : '';
};
const bar = from => ({ from, to: duration(), className: role(), height: state.brokers[id].up ? 100 : 14 });
const bars = [bar(0)];
for (const change of run.changes.filter(({ kind }) => ['roles', 'up', 'down'].includes(kind))) {
apply(state, change);
const last = bars[bars.length - 1];
if (last.className === role()) continue;
last.to = change.at;
bars.push(bar(change.at));
}
return bars.filter(bar => bar.className);
}
function rateCharts({ part, sent, acked, lost, p99 }) {
const bars = (values, className, scale) =>
values
.map((value, i) => ({ from: i * part, to: (i + 1) * part, className, height: Math.min(100, scale(value) * 100) }))
.filter(bar => bar.height);
const top = 1.5 * Math.max(1, ...sent);
const perSecond = (top / part) * 1e6;
const throughput = {
name: t('perSecond', perSecond < 10 ? perSecond.toFixed(1) : Math.round(perSecond)),
bars: Object.entries({ sent, acked, gone: lost }).flatMap(([name, counts]) => bars(counts, name, n => n / top)),
className: 'tall',
};
const slowest = Math.max(2, ...p99);
const latency = {
name: t('latency', slowest),
bars: bars(p99, 'late', ms => Math.log(1 + ms) / Math.log(1 + slowest)),
className: 'tall',
};
return latency.bars.length ? [throughput, latency] : [throughput];
}
return { drawOverview, moveCursor };
})();
modules.questions = (() => {
const { findAll, make } = modules.dom;
const { data } = modules.data;
const { stopAt } = modules.run;
const { $, nameOf, view } = modules.view;
const { localized, t } = modules.words;
const answered = new Map();
function spoilerTime() {
const open = view.run.stops.find(stop => stop.ask && !answered.has(stop.ask));
return open ? view.run.times[Math.max(view.frame, open.frame)] : Infinity;
}
function drawQuestion(controls) {
const { stops } = view.run;
const index = stopAt(view.run, view.frame);
const question = stops[index]?.ask;
$('.asked').replaceChildren();
if (data.lesson && index === stops.length - 1) $('.asked').append(summaryBox(data.lesson, controls));
if (question) $('.asked').append(questionBox(question, controls));
}
function questionBox(question, controls) {
const given = answered.get(question);
const buttons = make('div');
question.answers.forEach((answer, i) => {
const button = buttons.appendChild(make('button', '', localized(answer)));
if (given != null && i === question.right) button.className = 'right';
else if (i === given) button.className = 'wrong';
button.onclick = () => {
answered.set(question, i);
controls.selectRecord(view.record);
findAll('button', $('.asked'))[i].focus();
};
});
const verdict = make('p', '', given == null ? '' : t(given === question.right ? 'yes' : 'no'));
verdict.setAttribute('role', 'status');
const box = make('div', 'ask');
box.setAttribute('role', 'group');
box.append(make('b', '', localized(question.ask)), buttons, verdict);
return box;
}
function summaryBox(summary, controls) {
const box = make('div', 'ask');
box.append(make('b', '', t('short')), make('p', '', localized(summary)));
const next = view.runs[view.tab + 1];
if (!next) return box;
const button = box.appendChild(make('div')).appendChild(make('button', 'other', `${t('other', nameOf(next))} →`));
button.onclick = () => {
controls.selectTab(view.tab + 1);
controls.go(next.stops[0].frame);
$('.next').focus({ preventScroll: true });
};
return box;
}
return { spoilerTime, drawQuestion };
})();
modules.tables = (() => {
const { make } = modules.dom;
const { spoilerTime } = modules.questions;
const { stopAt } = modules.run;
const { $, view } = modules.view;
const { recordName, t } = modules.words;
function drawTables(state) {
const { details, decisions } = view.run;
$('.tables').replaceChildren(...(details?.includes('table') ? [keyTable(state)] : []), ...(decisions ? [metadataLog(decisions)] : []));
}
function table(title, rows) {
const element = make('table');
element.append(make('caption', '', title));
rows.forEach((cells, i) => {
element.appendChild(make('tr')).append(...cells.map(text => make(i ? 'td' : 'th', '', text)));
});
return element;
}
function keyTable(state) {
const { run, frame } = view;
const latest = new Map();
for (const [, { value, removal }] of [...state.brokers[run.brokers[0]].log].sort(([a], [b]) => a - b)) {
const key = run.keys?.[value];
if (removal || key == null) continue;
if (run.tombstones?.includes(value)) latest.delete(key);
else latest.set(key, recordName(value));
}
const isAsked = run.stops[stopAt(run, frame)]?.ask != null && spoilerTime() <= run.times[frame];
const keys = [...new Set(Object.values(run.keys ?? {}))].sort();
const values = keys.map(key => (isAsked ? '?' : (latest.get(key) ?? '–')));
return table(t('tableOfLog'), [[t('tableKey'), ...keys], [t('tableValue'), ...values]]);
}
const numberOf = machine => machine.match(/\d+$/)?.[0] ?? '';
function describe(decision) {
if (decision.kind === 'elected') return t('metadataElected', numberOf(decision.machine));
if (decision.kind === 'fenced') return t('metadataFenced', decision.broker);
return t('metadataChanged', view.run.partition, decision.leader < 0 ? '–' : decision.leader, decision.isr.join(', '));
}
function metadataLog(decisions) {
const written = decisions.filter(({ at }) => at <= view.run.times[view.frame]);
return table(t('metadataLog'), [
[t('metadataEpoch'), t('metadataRecord')],
...written.map(decision => [String(decision.epoch), describe(decision)]),
]);
}
return { drawTables };
})();
modules.diagrams = (() => {
const { findAll, make } = modules.dom;
const { lifeOf, readerMachine } = modules.events;
const { spoilerTime } = modules.questions;
const { introducer } = modules.sentences;
const { $, root, svg, view } = modules.view;
const { language, recordName, seconds, t } = modules.words;
const lifePanel = $('section.life');
let life = null;
function drawLife(controls) {
const { run, record, frame } = view;
lifePanel.hidden = record == null;
if (record == null) {
life = null;
return;
}
const until = spoilerTime();
const key = `${record}/${language()}/${until}`;
if (life?.run !== run || life.key !== key) {
life = { run, key, events: lifeOf(run, record).filter(({ at }) => at <= until) };
const title = make('h3', '', t('life', recordName(record)));
title.appendChild(make('button', 'close', `✕ ${t('close')}`)).onclick = () => controls.selectRecord(null);
lifePanel.replaceChildren(title, eventList(life.events));
drawLifeLines();
}
const buttons = findAll('li button', lifePanel);
for (const [i, { at }] of life.events.entries()) buttons[i].classList.toggle('future', at > run.times[frame]);
}
function drawLifeLines() {
if (!life) return;
const { events } = life;
const involved = machines().filter(({ id }) => events.some(event => event.machine === id));
drawLines(lifePanel, events, involved);
}
function machines() {
const { brokers, readers } = view.run;
return [
{ id: 'producer', name: t('producer')[0] },
...brokers.map(id => ({ id, name: String(id) })),
...readers.map(({ name }, i) => ({ id: readerMachine(i), name: t('reader') + (name.match(/\d+$/) ?? '') })),
];
}
function eventList(events) {
const list = make('ol');
const introduce = introducer(view.run);
for (const { at, text } of events) {
const button = list.appendChild(make('li')).appendChild(make('button'));
button.append(make('time', '', seconds(at)), make('span', '', introduce(text)));
button.onclick = () => root.go(at);
}
return list;
}
function drawLines(panel, events, columns) {
const items = findAll('li', panel);
if (!items.length) return;
const x = machine => 12 + columns.findIndex(({ id }) => id === machine) * 24;
const y = i => items[i].offsetTop - items[0].offsetTop + items[i].offsetHeight / 2 + 18;
panel.querySelector('svg')?.remove();
const picture = panel.appendChild(svg('svg', { width: columns.length * 24, height: 0, 'aria-hidden': 'true' }));
const height = y(items.length - 1) + 14;
picture.setAttribute('height', String(height));
for (const { id, name } of columns) {
picture.append(svg('text', { x: x(id), y: 11 }, name), svg('line', { x1: x(id), x2: x(id), y1: 16, y2: height }));
}
events.forEach(({ machine, cause, isLoss }, i) => {
if (machine == null) return;
if (cause?.machine != null) {
const y1 = events.includes(cause) ? y(events.indexOf(cause)) : 16;
picture.append(svg('line', { x1: x(cause.machine), y1, x2: x(machine), y2: y(i), class: 'told' }));
}
picture.append(svg('circle', { cx: x(machine), cy: y(i), r: 4.5, class: isLoss ? 'loss' : '' }));
});
}
return { drawLife, drawLifeLines };
})();
modules.address = (() => {
const { findAll, make } = modules.dom;
const { frameAt, stopAt } = modules.run;
const { root, view } = modules.view;
const encodedLabel = run => encodeURIComponent(run.label).replace(/%3D/g, '=').replace(/%2C/g, ',');
function writeAddress() {
const { run, frame } = view;
const stop = stopAt(run, frame);
const parts = [encodedLabel(run), stop < 0 ? `${run.times[frame] / 1e6}s` : stop + 1];
try {
history.replaceState(history.state, '', `#${parts.join('/')}${root.address ?? ''}`);
} catch {
}
}
function readAddress() {
const [label, where] = location.hash.slice(1).split('/');
const tab = view.runs.findIndex(run => encodedLabel(run) === label);
if (tab < 0 || !where) return false;
view.tab = tab;
view.frame = view.run.stops[Number(where) - 1]?.frame ?? frameAt(view.run, Math.round(parseFloat(where) * 1e6) || 0);
return true;
}
function linkTimes() {
for (const run of view.runs) {
const section = findAll('section[id]').find(section => section.id.replace(/-\d+$/, '') === run.label);
for (const line of section ? findAll('.account li', section) : []) {
const [, time, text] = line.textContent.match(/^(\d+\.\d{3})s (.*)/s) ?? [];
if (!time) continue;
const link = make('a', '', `${time}s`);
link.href = `#${encodedLabel(run)}/${time}999s`;
line.replaceChildren(link, ` ${text}`);
}
}
}
return { writeAddress, readAddress, linkTimes };
})();
modules.render = (() => {
const { find, findAll, make } = modules.dom;
const { buildBoard, drawBoard, scrollBoard } = modules.board;
const { data } = modules.data;
const { drawLife } = modules.diagrams;
const { drawGroups } = modules.groups;
const { drawLegend } = modules.legend;
const { buildMap, drawMap } = modules.map;
const { drawOverview, moveCursor } = modules.overview;
const { drawQuestion } = modules.questions;
const { stopAt } = modules.run;
const { caption } = modules.sentences;
const { stateAt } = modules.state;
const { drawTables } = modules.tables;
const { colourNames, drawGlossary, markTerms } = modules.terms;
const { $, nameOf, root, slider, view } = modules.view;
const { language, languages, localized, recordName, seconds, t } = modules.words;
const englishTitle = document.title;
let drawnLabel;
function drawRun(controls) {
drawLanguageButton();
drawTabs(controls);
$('.faults').hidden = !view.run.faults.length;
drawTrack();
buildMap();
buildBoard();
drawOverview(controls);
drawGlossary();
drawFrame(controls);
if (drawnLabel === view.run.label) return;
drawnLabel = view.run.label;
root.dispatchEvent(new Event('variant', { bubbles: true }));
}
function drawPlayButton(isPlaying) {
root.classList.toggle('playing', isPlaying);
$('.say').ariaLive = isPlaying ? 'off' : 'polite';
$('.play').textContent = t(isPlaying ? 'pause' : 'play');
$('.play').hidden = data.lesson != null;
}
function drawFrame(controls, isAnimated = false) {
drawState(isAnimated);
scrollBoard();
drawLegend();
drawText(controls);
}
function drawState(isAnimated) {
const { run, tab, frame } = view;
const state = stateAt(run, frame);
drawBoard(state, isAnimated);
drawMap(state);
drawGroups();
drawTables(state);
$('.faults').replaceChildren(
...[...state.faults.keys()].map(fault => make('span', '', localized(run.faults[fault]))),
);
slider.valueAsNumber = frame;
moveCursor();
root.moment = { run, tab, state, at: run.times[frame], next: run.times[frame + 1] ?? Infinity };
root.dispatchEvent(new Event('moment'));
}
function drawText(controls) {
const { run, frame } = view;
const stop = stopAt(run, frame);
const parts = [seconds(run.times[frame])];
if (stop >= 0) parts.push(t('step', stop + 1, run.stops.length));
if (run.about && run.stops[0].say) parts.push(`${localized(run.about.title)}: ${t('one', recordName(run.about.value))}`);
slider.setAttribute('aria-valuetext', parts.join(' · '));
$('.when').textContent = parts.join(' · ');
drawCaption();
drawQuestion(controls);
find('.back', HTMLButtonElement, root).disabled = frame === 0;
find('.next', HTMLButtonElement, root).disabled = frame >= run.stops[run.stops.length - 1].frame;
drawLife(controls);
}
let drawnCaption = '';
function drawCaption() {
const { run, frame } = view;
const text = caption(run, frame);
if (drawnCaption === language() + frame + text) return;
drawnCaption = language() + frame + text;
$('.text').textContent = text;
if (data.lesson) colourNames($('.text'));
const earlier = data.lesson ? run.stops.filter(stop => stop.frame < frame) : [];
markTerms(
$('.text'),
earlier.flatMap(({ say }) => (say ? localized(say) : [])),
);
}
function drawTrack() {
const { times, stops, opens } = view.run;
$('.back').replaceChildren('←', make('span', '', ` ${t('back')}`));
$('.next').replaceChildren(make('span', '', `${t('next')} `), '→');
$('.back').ariaLabel = t('back');
$('.next').ariaLabel = t('next');
drawPlayButton(false);
slider.setAttribute('aria-label', t('moment'));
slider.max = String(times.length - 1);
for (const mark of findAll('.track i', root)) mark.remove();
stops.forEach((stop, i) => {
const mark = $('.track').appendChild(make('i', i === opens && stop.say && !data.lesson ? 'key' : ''));
mark.style.setProperty('--at', String(stop.frame / (times.length - 1 || 1)));
});
}
function drawTabs(controls) {
const buttons = view.runs.map((run, i) => {
const button = make('button');
for (const part of nameOf(run).split(/(?<=[a-z]\.)/)) {
if (button.hasChildNodes()) button.append(make('wbr'));
button.append(part);
}
button.setAttribute('aria-label', nameOf(run));
button.setAttribute('role', 'tab');
button.setAttribute('aria-selected', String(i === view.tab));
button.tabIndex = i === view.tab ? 0 : -1;
button.onclick = () => controls.selectTab(i);
return button;
});
const isChosenByPage = root.closest('[data-chooses-variant]') != null;
$('.tabs').hidden = isChosenByPage || (data.lesson != null && buttons.length < 2);
$('.tabs').setAttribute('aria-label', t('tabs'));
$('.tabs').replaceChildren(...buttons);
$('.stage').setAttribute('aria-label', nameOf(view.run));
}
function drawLanguageButton() {
const title = document.querySelector(`h1 [lang=${language()}]`);
const isHeadingTheTitle = data.lesson != null || language() !== 'en';
document.title = title && isHeadingTheTitle ? `${title.textContent} · Faultline` : englishTitle;
const other = languages[(languages.indexOf(language()) + 1) % languages.length];
const button = $('.language');
button.hidden = languages.length < 2;
button.lang = other;
button.textContent = other === 'zh' ? '中文' : 'English';
}
return { drawRun, drawPlayButton, drawFrame, drawState, drawText };
})();
modules.navigation = (() => {
const { readAddress, writeAddress } = modules.address;
const { data } = modules.data;
const { drawFlights, schedule } = modules.flights;
const { drawFrame, drawPlayButton, drawRun, drawState, drawText } = modules.render;
const { correspondingFrame, frameAt, toRuns } = modules.run;
const { $, root, slider, view } = modules.view;
const controls = { go, selectTab, selectRecord };
const reducedMotion = matchMedia('(prefers-reduced-motion: reduce)');
let animation = null;
function stopAnimation() {
if (animation) cancelAnimationFrame(animation.request);
animation = null;
$('.say').ariaBusy = 'false';
drawFlights([], 0);
drawPlayButton(false);
}
function pause() {
if (!animation) return;
stopAnimation();
drawText(controls);
writeAddress();
}
function togglePlaying() {
const last = view.run.times.length - 1;
if (root.classList.contains('playing')) return go(view.frame);
if (view.frame === last) go(0);
playTo(last, PLAY_MS);
}
const runTo = frame => (reducedMotion.matches || frame <= view.frame ? go(frame) : playTo(frame, STEP_MS / 2));
const PLAY_MS = 30_000;
const STEP_MS = 7000;
const STOP_MS = 1300;
function playTo(to, msMax) {
stopAnimation();
drawPlayButton(true);
const msPerFrame = msMax / (to - view.frame);
const playOn = restMs => {
if (view.frame >= to) return go(to);
const next = Math.min(to, view.run.stops.find(stop => stop.frame > view.frame)?.frame ?? to);
const draw = () => drawFrame(controls, true);
travel(next, { restMs, msMax: msPerFrame * (next - view.frame), draw, arrive: () => playOn(STOP_MS) });
};
playOn(0);
}
function travel(to, { restMs, msMax, draw, arrive }) {
const { due, flights } = schedule(view.frame, to, msMax);
let [ms, before] = [-restMs, performance.now()];
const tick = now => {
ms += Math.max(0, Math.min(100, now - before));
before = now;
const from = view.frame;
while (view.frame < to && due[view.frame + 1] <= ms) view.frame++;
if (view.frame !== from) draw();
if (!reducedMotion.matches) drawFlights(flights, ms);
if (view.frame >= to) arrive();
else animation = { to, request: requestAnimationFrame(tick) };
};
animation = { to, request: requestAnimationFrame(tick) };
}
function go(frame) {
stopAnimation();
view.frame = Math.max(0, Math.min(frame, view.run.times.length - 1));
drawFrame(controls);
writeAddress();
revealText();
}
function revealText() {
if (!data.lesson) return;
if (innerWidth > 640) {
(root.querySelector('.ask:has(button)') ?? root.querySelector('.say'))?.scrollIntoView({ block: 'nearest' });
return;
}
const boxOf = (/** @type {string} */ selector) => $(selector).getBoundingClientRect();
const room = innerHeight - $('.deck').offsetHeight;
const bottom = Math.max(...['.board', '.groups', '.tables', '.asked'].map(part => boxOf(part).bottom));
const top = Math.max(boxOf('.head').top, bottom - room);
const isAsked = view.run.stops.some(stop => stop.frame === view.frame && stop.ask);
if (boxOf('.board').top < 0 || bottom > room) scrollBy(0, isAsked ? top : Math.min(top, boxOf('.board').top));
}
function stepForward() {
if (root.classList.contains('playing')) pause();
const next = view.run.stops.find(stop => stop.frame > view.frame);
if (animation) go(animation.to);
else if (next) animateTo(next.frame);
}
function stepBack() {
if (root.classList.contains('playing')) pause();
const from = animation?.to ?? view.frame;
go(view.run.stops.findLast(stop => stop.frame < from)?.frame ?? 0);
}
function animateTo(to) {
if (reducedMotion.matches) {
go(to);
return;
}
$('.say').ariaBusy = 'true';
travel(to, { restMs: 0, msMax: STEP_MS, draw: () => drawState(true), arrive: () => go(to) });
}
function selectTab(tab) {
stopAnimation();
view.frame = correspondingFrame(view.run, view.frame, view.runs[tab]);
view.tab = tab;
drawRun(controls);
writeAddress();
}
function selectVariant(label) {
const tab = view.runs.findIndex(run => run.label === label);
if (tab >= 0 && tab !== view.tab) selectTab(tab);
return tab >= 0;
}
function selectRecord(value) {
if (value == null && view.record != null) slider.focus({ preventScroll: true });
view.record = value;
drawFrame(controls);
}
function openAt(at) {
if (at != null) view.frame = frameAt(view.run, at);
else if (!readAddress()) view.frame = view.run.stops[view.run.opens].frame;
drawRun(controls);
}
function replaceRuns(tabs, at) {
const { label } = view.run;
stopAnimation();
view.runs = toRuns(tabs);
view.tab = Math.max(
0,
view.runs.findIndex(run => run.label === label),
);
openAt(at);
writeAddress();
}
return { controls, pause, togglePlaying, runTo, go, revealText, stepForward, stepBack, selectTab, selectVariant, selectRecord, openAt, replaceRuns };
})();
modules.input = (() => {
const { focusNeighbour } = modules.board;
const { go, selectRecord, selectTab, stepBack, stepForward, togglePlaying } = modules.navigation;
const { hideTooltip, showTooltip } = modules.terms;
const { $, root, slider, view } = modules.view;
const ARROWS = {
ArrowLeft: { x: -1, y: 0 },
ArrowRight: { x: 1, y: 0 },
ArrowUp: { x: 0, y: -1 },
ArrowDown: { x: 0, y: 1 },
};
function listenToInput() {
document.addEventListener('keydown', event => {
if (event.key === 'Escape') {
if (!hideTooltip() && view.record != null) selectRecord(null);
} else if (!event.ctrlKey && !event.metaKey && !event.altKey && handleKey(event)) {
event.preventDefault();
}
});
root.addEventListener('mouseover', event => {
const mark = closest(event, '[data-term]');
if (mark) showTooltip(mark);
else if (!closest(event, '.tip')) hideTooltip();
});
root.addEventListener('focusin', event => {
const mark = closest(event, '[data-term]');
if (mark) showTooltip(mark);
else hideTooltip();
});
root.addEventListener('click', event => {
const cell = closest(event, '.board .c');
const mark = closest(event, '[data-term]');
if (cell) selectCell(cell);
else if (mark) showTooltip(mark);
});
$('.play').onclick = togglePlaying;
$('.back').onclick = stepBack;
$('.next').onclick = stepForward;
slider.addEventListener('input', () => go(slider.valueAsNumber));
}
const closest = ({ target }, selector) => (target instanceof Element ? target.closest(selector) : null);
function handleKey(event) {
const arrow = ARROWS[event.key];
const cell = closest(event, '.player .board .c');
if (cell && (event.key === 'Enter' || event.key === ' ')) selectCell(cell);
else if (!arrow) return false;
else if (cell) focusNeighbour(cell, arrow);
else if (closest(event, '.player [role=tab]')) {
selectTab((view.tab + arrow.x + arrow.y + view.runs.length) % view.runs.length);
$('[role=tab][aria-selected=true]').focus();
} else if (event.target === slider || (arrow.x && !closest(event, 'input, textarea, select') && isOnScreen())) {
const direction = arrow.x - arrow.y;
if (event.shiftKey) go(view.frame + direction);
else if (direction > 0) stepForward();
else stepBack();
} else return false;
return true;
}
function isOnScreen() {
const { top, bottom } = root.getBoundingClientRect();
return bottom > 0 && top < innerHeight;
}
function selectCell(cell) {
const value = Number(cell.getAttribute('data-value'));
if (value < 0) return;
selectRecord(value);
$('.life .close').focus({ preventScroll: true });
}
return { listenToInput };
})();
modules.main = (() => {
const { linkTimes, readAddress } = modules.address;
const { fadeEdge, fitCells } = modules.board;
const { drawLifeLines } = modules.diagrams;
const { listenToInput } = modules.input;
const { drawWires } = modules.map;
const { controls, go, openAt, pause, replaceRuns, revealText, runTo, selectVariant } = modules.navigation;
const { moveCursor } = modules.overview;
const { drawRun } = modules.render;
const { frameAt } = modules.run;
const { $, root, view } = modules.view;
root.go = at => go(frameAt(view.run, at));
root.load = replaceRuns;
root.playTo = at => runTo(frameAt(view.run, at));
root.pause = pause;
root.select = selectVariant;
listenToInput();
$('.overview').ontoggle = moveCursor;
new ResizeObserver(drawWires).observe($('.map'));
$('.board').addEventListener('scroll', fadeEdge);
new ResizeObserver(() => {
fitCells();
fadeEdge();
moveCursor();
drawLifeLines();
}).observe($('.board'));
addEventListener('hashchange', () => {
if (!readAddress()) return;
pause();
drawRun(controls);
root.dispatchEvent(new Event('address'));
root.scrollIntoView({ block: 'nearest' });
revealText();
});
document.addEventListener('language', () => {
pause();
drawRun(controls);
});
addEventListener('DOMContentLoaded', () => {
linkTimes();
revealText();
});
openAt();
return {  };
})();
}
