//! Searches, sorts and pages a list.

use std::cmp::Ordering;

use serde_json::{Value, json};

use crate::error::WebConsoleApiResult;
use crate::parameters::WebConsoleApiParameters;

/// The parameters that every list has.
pub const LIST_PARAMETERS: [&str; 5] = ["q", "sort", "order", "page", "size"];

const PAGE_ROWS_DEFAULT: usize = 50;
const PAGE_ROWS_MAX: usize = 500;

/// Which part of a list is requested.
pub struct WebConsoleListPageQuery {
    /// The column to sort by.
    pub sort: &'static str,
    /// In lower case.
    search: String,
    is_descending: bool,
    /// From 1.
    page: usize,
    size: usize,
}

/// A row's value in the column to sort by.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum WebConsoleSortKey<'a> {
    /// The rows are in the order of this column already.
    Position,
    /// Rows without a value come last in both directions.
    Number(Option<i64>),
    Text(&'a str),
}

/// The rows of one page.
pub struct WebConsoleListPage<T> {
    pub rows: Vec<T>,
    total: usize,
    page: usize,
    size: usize,
}

impl WebConsoleSortKey<'_> {
    pub fn count(count: usize) -> Self {
        Self::Number(i64::try_from(count).ok())
    }

    /// Compares three decimals. Infinity is the largest number.
    pub fn fraction(value: impl Into<Option<f64>>) -> Self {
        Self::Number(value.into().map(|it| (it * 1000.0).ceil() as i64))
    }
}

impl WebConsoleListPageQuery {
    /// The first of `columns` is the default.
    pub fn parse(
        given: &WebConsoleApiParameters,
        columns: &[&'static str],
    ) -> WebConsoleApiResult<Self> {
        let size = given.number("size", 1..=PAGE_ROWS_MAX)?;
        Ok(WebConsoleListPageQuery {
            sort: given.choice("sort", columns)?,
            search: given.search()?,
            is_descending: given.choice("order", &["asc", "desc"])? == "desc",
            page: given.number("page", 1..=1_000_000_000)?.unwrap_or(1),
            size: size.unwrap_or(PAGE_ROWS_DEFAULT),
        })
    }

    /// Whether one of a row's texts contains the text that is searched for.
    pub fn matches(&self, texts: impl IntoIterator<Item = impl AsRef<str>>) -> bool {
        let mut texts = texts.into_iter();
        self.search.is_empty() || texts.any(|it| it.as_ref().to_lowercase().contains(&self.search))
    }

    /// Sorts the rows, and keeps those of the page. Rows with equal values keep their order.
    pub fn select<T>(
        &self,
        rows: impl IntoIterator<Item = T>,
        key: impl for<'r> Fn(&'r T) -> WebConsoleSortKey<'r>,
    ) -> WebConsoleListPage<T> {
        use WebConsoleSortKey::{Number, Position};
        let mut rows: Vec<(usize, T)> = rows.into_iter().enumerate().collect();
        let directed = |order: Ordering| match self.is_descending {
            true => order.reverse(),
            false => order,
        };
        rows.sort_by(|(a_at, a), (b_at, b)| match (key(a), key(b)) {
            (Position, Position) => directed(a_at.cmp(b_at)),
            (Number(a), Number(b)) if a.is_none() || b.is_none() => a.is_none().cmp(&b.is_none()),
            (a, b) => directed(a.cmp(&b)),
        });
        let total = rows.len();
        let page = self.page.min(total.div_ceil(self.size)).max(1);
        let rows = rows.into_iter().skip((page - 1) * self.size);
        WebConsoleListPage {
            rows: rows.take(self.size).map(|(_, row)| row).collect(),
            total,
            page,
            size: self.size,
        }
    }
}

impl<T> WebConsoleListPage<T> {
    pub fn into_json(self, row: impl FnMut(T) -> Value) -> Value {
        let mut page = json!({ "total": self.total, "page": self.page, "size": self.size });
        page["items"] = self.rows.into_iter().map(row).collect();
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(query: &str) -> (usize, String) {
        let given = WebConsoleApiParameters::of_query(query, &LIST_PARAMETERS).unwrap();
        let query = WebConsoleListPageQuery::parse(&given, &["name", "lag"]).unwrap();
        let rows = [("a", Some(2)), ("B", None), ("c", Some(1)), ("É", Some(2))];
        let rows = rows.into_iter().filter(|row| query.matches([row.0]));
        let page = query.select(rows, |row| match query.sort {
            "lag" => WebConsoleSortKey::Number(row.1),
            _ => WebConsoleSortKey::Position,
        });
        (page.page, page.rows.iter().map(|row| row.0).collect())
    }

    #[test]
    fn unknown_values_come_last_in_both_directions() {
        assert_eq!(select("sort=lag").1, "caÉB");
        assert_eq!(select("sort=lag&order=desc").1, "aÉcB");
        assert_eq!(select("order=desc").1, "ÉcBa");
    }

    #[test]
    fn a_page_beyond_the_end_is_the_last_one() {
        assert_eq!(select("size=3&page=9"), (2, "É".to_owned()));
        assert_eq!(select("q=none&page=9"), (1, String::new()));
    }

    #[test]
    fn the_search_ignores_case() {
        assert_eq!(select("q=b").1, "B");
        assert_eq!(select("q=%C3%A9").1, "É");
    }
}
