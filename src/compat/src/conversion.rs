//! Conversions between the released form of a type and its inner form.

use fizz_cluster::state::{self, released};

/// The released form of a type.
pub(crate) trait Released: Sized {
    /// The type that Fizz itself uses.
    type Inner;

    /// The same value in its inner form. Every released value has one.
    fn into_inner(self) -> Self::Inner;

    /// The same value in its released form, or `None` if it is of a kind that was added after the release.
    fn from_inner(inner: Self::Inner) -> Option<Self>;
}

impl<T: Released> Released for Box<T> {
    type Inner = Box<T::Inner>;

    fn into_inner(self) -> Self::Inner {
        Box::new(T::into_inner(*self))
    }

    fn from_inner(inner: Self::Inner) -> Option<Self> {
        T::from_inner(*inner).map(Box::new)
    }
}

impl<T: Released> Released for Vec<T> {
    type Inner = Vec<T::Inner>;

    fn into_inner(self) -> Self::Inner {
        self.into_iter().map(T::into_inner).collect()
    }

    fn from_inner(inner: Self::Inner) -> Option<Self> {
        inner.into_iter().map(T::from_inner).collect()
    }
}

impl Released for released::Change {
    type Inner = state::Change;

    fn into_inner(self) -> state::Change {
        self.into()
    }

    fn from_inner(inner: state::Change) -> Option<Self> {
        inner.into_released()
    }
}

impl Released for released::Write {
    type Inner = state::Write;

    fn into_inner(self) -> state::Write {
        self.into()
    }

    fn from_inner(inner: state::Write) -> Option<Self> {
        inner.into_released()
    }
}

/// Declares the released form of an enum, and implements [`Released`] for it. The inner enum has the same variants, and may
/// have more. A field whose type is itself a released form is followed by `as converted`.
macro_rules! released_enum {
    (
        $(#[$attribute:meta])*
        pub enum $Name:ident from $module:ident {$(
            $Variant:ident
            $(($($item:ident: $Item:ty $(as $item_mark:ident)?),*))?
            $({ $($field:ident: $Field:ty $(as $field_mark:ident)?),* })?,
        )*}
    ) => {
        $(#[$attribute])*
        pub enum $Name {
            $($Variant $(($($Item),*))? $({ $($field: $Field),* })?,)*
        }

        impl $crate::conversion::Released for $Name {
            type Inner = $module::$Name;

            fn into_inner(self) -> Self::Inner {
                #[allow(unused_imports, reason = "an enum may have no fields")]
                use $crate::conversion::field_into_inner;
                match self {$(
                    Self::$Variant $(($($item),*))? $({ $($field),* })? => $module::$Name::$Variant
                        $(($(field_into_inner!($item $(as $item_mark)?)),*))?
                        $({ $($field: field_into_inner!($field $(as $field_mark)?)),* })?,
                )*}
            }

            #[allow(unreachable_patterns, clippy::wildcard_enum_match_arm, reason = "a newer variant has no released form")]
            fn from_inner(inner: Self::Inner) -> Option<Self> {
                #[allow(unused_imports, reason = "an enum may have no fields")]
                use $crate::conversion::field_from_inner;
                match inner {
                    $($module::$Name::$Variant $(($($item),*))? $({ $($field),* })? => Some(Self::$Variant
                        $(($(field_from_inner!($item $(as $item_mark)?)),*))?
                        $({ $($field: field_from_inner!($field $(as $field_mark)?)),* })?),
                    )*
                    _ => None,
                }
            }
        }
    };
}
pub(crate) use released_enum;

macro_rules! field_into_inner {
    ($field:ident) => {
        $field
    };
    ($field:ident as converted) => {
        $crate::conversion::Released::into_inner($field)
    };
}
pub(crate) use field_into_inner;

macro_rules! field_from_inner {
    ($field:ident) => {
        $field
    };
    ($field:ident as converted) => {
        $crate::conversion::Released::from_inner($field)?
    };
}
pub(crate) use field_from_inner;
