//! A finished chart, and its two formats.
//!
//! plotters draws a chart once, on a [`Recorder`]. The shapes are then played to its SVG backend,
//! or at twice the size to its bitmap backend. So both formats have one layout, and the height of a
//! chart need not be known before it is drawn.

use std::cell::RefCell;
use std::convert::Infallible;
use std::io::Write as _;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::sync::LazyLock;
use std::{fs, io};

use ab_glyph::{Font as _, FontRef, PxScale};
use flate2::write::ZlibEncoder;
use flate2::{Compression, Crc};
use plotters::prelude::{
    BitMapBackend, Color, DrawingBackend, IntoFont, RGBAColor, RGBColor, SVGBackend,
};
use plotters::style::text_anchor::{HPos, Pos, VPos};
use plotters_backend::{BackendColor, BackendStyle, BackendTextStyle, DrawingErrorKind, FontStyle};

use super::PAPER;

/// The width of most charts, in pixels.
pub(super) const WIDTH: i32 = 1000;
/// A PNG has this many pixels for each of the SVG, so that it stays sharp in a document.
const ZOOM: i32 = 2;
/// These fonts have the same letter widths as the embedded one, with which the layout is computed.
const FAMILIES: &str = "Arial, Helvetica, Arimo, 'Liberation Sans', sans-serif";
/// The SVG backend of plotters divides every font size by this number.
const SVG_FONT_SCALE: f64 = 1.24;

pub(super) type Point = (i32, i32);
type Drawn<E> = Result<(), DrawingErrorKind<E>>;

/// A chart that can be written as SVG or PNG.
pub struct Picture {
    /// The result that it shows.
    pub title: String,
    pub(super) width: i32,
    pub(super) height: i32,
    /// The horizontal bands that lead to other pages.
    pub(super) links: Vec<(Range<i32>, String)>,
    pub(super) shapes: Vec<(Shape, RGBAColor)>,
}

pub(super) enum Shape {
    Box(Point, Point),
    Line(Vec<Point>, u32),
    Area(Vec<Point>),
    Disc(Point, u32),
    Text(Text),
}

/// One line of text. `at` is half the height of a small letter above its baseline.
pub(super) struct Text {
    pub text: String,
    pub at: Point,
    pub anchor: HPos,
    pub size: i32,
    pub is_bold: bool,
}

impl Picture {
    /// Writes `NAME.svg` into `directory`, and on request `NAME.png`.
    pub fn save(&self, directory: &Path, name: &str, with_png: bool) -> io::Result<()> {
        fs::write(directory.join(format!("{name}.svg")), self.svg())?;
        if with_png {
            fs::write(directory.join(format!("{name}.png")), self.png()?)?;
        }
        Ok(())
    }

    /// The chart as an element of a page. `page.css` shows the caption only on a narrow screen.
    pub fn html(&self) -> String {
        self.figure(&self.svg_with(""))
    }

    /// As [`Picture::html`], but the element loads the file that [`Picture::save`] wrote with this
    /// name.
    pub fn linked_html(&self, name: &str) -> String {
        let (title, width, height) =
            (self.escaped_title().replace('"', "&quot;"), self.width, self.height);
        self.figure(&format!(
            "<img src=\"{name}.svg\" alt=\"{title}\" width=\"{width}\" height=\"{height}\">"
        ))
    }

    fn figure(&self, image: &str) -> String {
        let caption = format!(
            "<span>{}</span> <small>Tap the chart to enlarge it.</small>",
            self.escaped_title()
        );
        format!(
            "<figure class=\"chart\"><figcaption>{caption}</figcaption><div \
             tabindex=\"0\">{image}</div></figure>"
        )
    }

    fn escaped_title(&self) -> String {
        self.title.replace('&', "&amp;").replace('<', "&lt;")
    }

    pub fn svg(&self) -> String {
        self.svg_with(" xmlns=\"http://www.w3.org/2000/svg\"")
    }

    fn svg_with(&self, attribute: &str) -> String {
        let mut drawn = String::new();
        let mut backend =
            SVGBackend::with_string(&mut drawn, (self.width as u32, self.height as u32));
        let write = |backend: &mut SVGBackend<'_>, text: &Text, color: RGBAColor| {
            let style = if text.is_bold { FontStyle::Bold } else { FontStyle::Normal };
            let font = ("sans-serif", f64::from(text.size) * SVG_FONT_SCALE, style).into_font();
            backend.draw_text(
                &text.text,
                &font.color(&color).pos(Pos::new(text.anchor, VPos::Center)),
                text.at,
            )
        };
        self.play(&mut backend, 1, write).expect("a string can be written to");
        drop(backend);
        // The root gets a title for screen readers, and the attributes that plotters repeats on
        // every element.
        let (_, body) = drawn.split_once('\n').expect("the root has its own line");
        let body = body.replace(" font-family=\"sans-serif\"", "").replace(" opacity=\"1\"", "");
        // Each text also gets its length, so that a wider font of the viewer does not overlap its
        // neighbours.
        let mut lengths = self.shapes.iter().filter_map(|(shape, _)| match shape {
            Shape::Text(text) => Some(width(&text.text, text.size, text.is_bold)),
            Shape::Box(..) | Shape::Line(..) | Shape::Area(_) | Shape::Disc(..) => None,
        });
        let fit = |line: &str| match line
            .strip_prefix("<text ")
            .and_then(|rest| Some((rest, lengths.next()?)))
        {
            Some((rest, length)) => {
                format!("<text textLength=\"{length}\" lengthAdjust=\"spacingAndGlyphs\" {rest}")
            }
            None => line.to_owned(),
        };
        let body: String = body.split_inclusive('\n').map(fit).collect();
        let link = |(band, target): &(Range<i32>, String)| {
            let area = format!(
                "<rect y=\"{}\" width=\"100%\" height=\"{}\" opacity=\"0\"/>",
                band.start,
                band.len()
            );
            format!("<a href=\"{target}\" aria-label=\"{target}\">{area}</a>\n")
        };
        let body =
            body.replace("</svg>", &(self.links.iter().map(link).collect::<String>() + "</svg>"));
        let (width, height, title) = (self.width, self.height, self.escaped_title());
        format!(
            "<svg{attribute} width=\"{width}\" height=\"{height}\" viewBox=\"0 0 {width} \
             {height}\" role=\"img\" stroke-linejoin=\"round\" \
             text-rendering=\"geometricPrecision\" font-family=\"{FAMILIES}\">\n\
             <title>{title}</title>\n{body}"
        )
    }

    pub fn png(&self) -> io::Result<Vec<u8>> {
        let size = ((self.width * ZOOM) as u32, (self.height * ZOOM) as u32);
        let mut pixels = vec![0; size.0 as usize * size.1 as usize * 3];
        self.play(&mut BitMapBackend::with_buffer(&mut pixels, size), ZOOM, paint)
            .map_err(io::Error::other)?;
        encode(size, &pixels)
    }

    fn play<B: DrawingBackend>(
        &self,
        backend: &mut B,
        zoom: i32,
        write: impl Fn(&mut B, &Text, RGBAColor) -> Drawn<B::ErrorType>,
    ) -> Drawn<B::ErrorType> {
        let at = |(x, y): &Point| (x * zoom, y * zoom);
        backend.draw_rect((0, 0), at(&(self.width, self.height)), &PAPER, true)?;
        for (shape, color) in &self.shapes {
            match shape {
                Shape::Box(from, to) => backend.draw_rect(at(from), at(to), color, true)?,
                Shape::Line(points, width) => {
                    let style = Color::stroke_width(color, width * zoom as u32);
                    // The bitmap backend makes spikes at sharp corners, so it gets one stroke at a
                    // time, and round joints.
                    for stroke in points.windows(if zoom == 1 { points.len().max(2) } else { 2 }) {
                        backend.draw_path(stroke.iter().map(at).collect::<Vec<_>>(), &style)?;
                    }
                    for joint in points.iter().filter(|_| zoom > 1 && *width > 2) {
                        backend.draw_circle(at(joint), width * zoom as u32 / 2, color, true)?;
                    }
                }
                Shape::Area(corners) => backend.fill_polygon(corners.iter().map(at), color)?,
                Shape::Disc(middle, radius) => {
                    backend.draw_circle(at(middle), radius * zoom as u32, color, true)?
                }
                Shape::Text(text) => write(backend, text, *color)?,
            }
        }
        backend.present()
    }
}

/// Encodes RGB pixels as PNG (ISO 15948). The crates for that would bring a second copy of the
/// compressor.
fn encode((width, height): (u32, u32), pixels: &[u8]) -> io::Result<Vec<u8>> {
    const EIGHT_BIT_RGB: [u8; 5] = [8, 2, 0, 0, 0];
    const NO_FILTER: [u8; 1] = [0];
    let mut rows = ZlibEncoder::new(Vec::new(), Compression::default());
    for row in pixels.chunks(width as usize * 3) {
        rows.write_all(&NO_FILTER)?;
        rows.write_all(row)?;
    }
    let header = [&width.to_be_bytes()[..], &height.to_be_bytes(), &EIGHT_BIT_RGB].concat();
    let mut file = b"\x89PNG\r\n\x1a\n".to_vec();
    for (kind, data) in [(b"IHDR", header), (b"IDAT", rows.finish()?), (b"IEND", Vec::new())] {
        let (chunk, mut crc) = ([kind, &data[..]].concat(), Crc::new());
        crc.update(&chunk);
        file.extend(
            [&(data.len() as u32).to_be_bytes()[..], &chunk, &crc.sum().to_be_bytes()].concat(),
        );
    }
    Ok(file)
}

fn font(is_bold: bool) -> &'static FontRef<'static> {
    static FONTS: LazyLock<[FontRef<'static>; 2]> = LazyLock::new(|| {
        let files: [&[u8]; 2] =
            [include_bytes!("font/Arimo-Regular.ttf"), include_bytes!("font/Arimo-Bold.ttf")];
        files.map(|file| FontRef::try_from_slice(file).expect("the font is part of the program"))
    });
    &FONTS[usize::from(is_bold)]
}

/// The units of the font in which its size is given.
const EM: f32 = 2048.0;

/// The width of a text in pixels.
pub(super) fn width(text: &str, size: i32, is_bold: bool) -> i32 {
    let font = font(is_bold);
    // The embedded font has no Chinese. Those characters are square in the viewer's font.
    let advance = |letter: char| match letter {
        '\u{3000}'..='\u{9fff}' | '\u{ff00}'..='\u{ff60}' => EM,
        _ => font.h_advance_unscaled(font.glyph_id(letter)),
    };
    let units: f32 = text.chars().map(advance).sum();
    (units * size as f32 / EM).ceil() as i32
}

impl Text {
    /// The left and the right end.
    pub fn span(&self) -> (i32, i32) {
        let width = width(&self.text, self.size, self.is_bold);
        let left = match self.anchor {
            HPos::Left => self.at.0,
            HPos::Center => self.at.0 - width / 2,
            HPos::Right => self.at.0 - width,
        };
        (left, left + width)
    }
}

/// Paints the letters of a text. plotters can do that too, but it ignores their side bearings,
/// which spaces them unevenly.
fn paint<B: DrawingBackend>(backend: &mut B, text: &Text, color: RGBAColor) -> Drawn<B::ErrorType> {
    let (font, size) = (font(text.is_bold), (text.size * ZOOM) as f32);
    let scale = PxScale::from(size * font.height_unscaled() / EM);
    let (mut x, baseline) =
        ((text.span().0 * ZOOM) as f32, ((text.at.1 * ZOOM) as f32 + 0.26 * size).round());
    let mut pixels = Vec::new();
    for id in text.text.chars().map(|letter| font.glyph_id(letter)) {
        if let Some(outline) = font.outline_glyph(id.with_scale_and_position(scale, (x, baseline)))
        {
            let corner = outline.px_bounds().min;
            outline.draw(|x, y, ink| {
                pixels.push(((corner.x as i32 + x as i32, corner.y as i32 + y as i32), ink))
            });
        }
        x += font.h_advance_unscaled(id) * size / EM;
    }
    pixels
        .into_iter()
        .try_for_each(|(at, ink)| backend.draw_pixel(at, color.mix(ink.into()).to_backend_color()))
}

/// A backend of plotters that keeps the shapes.
#[derive(Clone, Default)]
pub(super) struct Recorder(pub Rc<RefCell<Vec<(Shape, RGBAColor)>>>);

impl Recorder {
    fn keep(
        &self,
        shape: Shape,
        BackendColor { rgb: (red, green, blue), alpha }: BackendColor,
    ) -> Drawn<Infallible> {
        if alpha > 0.0 {
            self.0.borrow_mut().push((shape, RGBColor(red, green, blue).mix(alpha)));
        }
        Ok(())
    }
}

impl DrawingBackend for Recorder {
    type ErrorType = Infallible;

    fn get_size(&self) -> (u32, u32) {
        (WIDTH as u32, 1 << 20)
    }

    fn ensure_prepared(&mut self) -> Drawn<Infallible> {
        Ok(())
    }

    fn present(&mut self) -> Drawn<Infallible> {
        Ok(())
    }

    fn draw_pixel(&mut self, (x, y): Point, color: BackendColor) -> Drawn<Infallible> {
        self.keep(Shape::Box((x, y), (x + 1, y + 1)), color)
    }

    fn draw_line<S: BackendStyle>(
        &mut self,
        from: Point,
        to: Point,
        style: &S,
    ) -> Drawn<Infallible> {
        self.draw_path([from, to], style)
    }

    fn draw_rect<S: BackendStyle>(
        &mut self,
        from: Point,
        to: Point,
        style: &S,
        _: bool,
    ) -> Drawn<Infallible> {
        self.keep(Shape::Box(from, to), style.color())
    }

    fn draw_path<S: BackendStyle, I: IntoIterator<Item = Point>>(
        &mut self,
        path: I,
        style: &S,
    ) -> Drawn<Infallible> {
        let mut points: Vec<Point> = path.into_iter().collect();
        points.dedup();
        self.keep(Shape::Line(points, style.stroke_width()), style.color())
    }

    fn fill_polygon<S: BackendStyle, I: IntoIterator<Item = Point>>(
        &mut self,
        path: I,
        style: &S,
    ) -> Drawn<Infallible> {
        self.keep(Shape::Area(path.into_iter().collect()), style.color())
    }

    fn draw_circle<S: BackendStyle>(
        &mut self,
        middle: Point,
        radius: u32,
        style: &S,
        _: bool,
    ) -> Drawn<Infallible> {
        self.keep(Shape::Disc(middle, radius), style.color())
    }

    fn draw_text<S: BackendTextStyle>(
        &mut self,
        text: &str,
        style: &S,
        (x, y): Point,
    ) -> Drawn<Infallible> {
        let (size, is_bold) = (style.size() as i32, matches!(style.style(), FontStyle::Bold));
        let y = match style.anchor().v_pos {
            VPos::Top => y + size / 2,
            VPos::Center => y,
            VPos::Bottom => y - size / 2,
        };
        let text =
            Text { text: text.to_owned(), at: (x, y), anchor: style.anchor().h_pos, size, is_bold };
        self.keep(Shape::Text(text), style.color())
    }
}
