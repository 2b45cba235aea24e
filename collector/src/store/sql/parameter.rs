//! The parameters of a statement, for either engine. rusqlite's own trait can only hand a value to
//! SQLite.

use rusqlite::types::{Value, ValueRef};

pub(crate) trait Parameter {
    fn value(&self) -> ValueRef<'_>;
}

/// Lists parameters of different types.
macro_rules! params {
    ($($value:expr),* $(,)?) => {
        &[$(&$value as &dyn $crate::store::sql::parameter::Parameter),*] as &[_]
    };
}
pub(crate) use params;

macro_rules! integer_parameters {
    ($($integer:ty),*) => {$(
        impl Parameter for $integer {
            fn value(&self) -> ValueRef<'_> {
                ValueRef::Integer(i64::from(*self))
            }
        }
    )*};
}
integer_parameters!(bool, i32, u32, i64);

impl Parameter for str {
    fn value(&self) -> ValueRef<'_> {
        self.into()
    }
}

impl Parameter for String {
    fn value(&self) -> ValueRef<'_> {
        self.as_str().into()
    }
}

impl Parameter for [u8] {
    fn value(&self) -> ValueRef<'_> {
        self.into()
    }
}

impl<const N: usize> Parameter for [u8; N] {
    fn value(&self) -> ValueRef<'_> {
        self.as_slice().into()
    }
}

impl Parameter for Vec<u8> {
    fn value(&self) -> ValueRef<'_> {
        self.as_slice().into()
    }
}

impl Parameter for Value {
    fn value(&self) -> ValueRef<'_> {
        self.into()
    }
}

impl<T: Parameter> Parameter for Option<T> {
    fn value(&self) -> ValueRef<'_> {
        self.as_ref().map_or(ValueRef::Null, T::value)
    }
}

impl<T: Parameter + ?Sized> Parameter for &T {
    fn value(&self) -> ValueRef<'_> {
        T::value(self)
    }
}
